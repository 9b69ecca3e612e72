package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/placed"
)

const (
	checkedConfig   = "copy.checked"
	eventStore      = "eventstore.enable"
	cleanupPolicy   = "cleanup.policy"
	deleteRetention = "delete.retention.ms"
	maxMessageBytes = "max.message.bytes"
)

// configs are a topic's effective configs.
type configs map[string]config

type config struct {
	value string
	own   bool // The topic sets it, rather than the brokers.
}

// formatOwn returns the configs that the topic sets, as words of the form name=value.
func (c configs) formatOwn() string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if c[name].own {
			words = append(words, name+"="+c[name].value)
		}
	}
	return strings.Join(words, " ")
}

// settings are values to set.
type settings map[string]string

// describeConfigs sets the configs or the error of each topic. Without names, it asks for all configs.
func (c *cluster) describeConfigs(ctx context.Context, topics []*topic, names ...string) {
	for some := range slices.Chunk(topics, topicsPerRequest) {
		limited, cancel := context.WithTimeout(ctx, requestTimeout)
		response, requestErr := describeConfigsRequest(some, names...).RequestWith(limited, c.kafka)
		cancel()
		for _, t := range some {
			err := requestErr
			if err == nil {
				err = t.readConfigs(response)
			}
			if hasCode(err, kerr.TopicAuthorizationFailed) {
				t.err = fmt.Errorf("the user needs the permission DescribeConfigs in %s: %w", c.name, err)
			} else if err != nil {
				t.err = fmt.Errorf("describe the configs in %s: %w", c.name, err)
			}
		}
	}
}

func describeConfigsRequest(topics []*topic, names ...string) *kmsg.DescribeConfigsRequest {
	request := kmsg.NewPtrDescribeConfigsRequest()
	for _, t := range topics {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name, ConfigNames: names,
		})
	}
	return request
}

func (t *topic) readConfigs(response *kmsg.DescribeConfigsResponse) error {
	for _, resource := range response.Resources {
		if resource.ResourceName != t.name {
			continue
		}
		if resource.ErrorCode != 0 {
			return withMessage(kerr.ErrorForCode(resource.ErrorCode), resource.ErrorMessage)
		}
		t.configs = configs{}
		for _, c := range resource.Configs {
			if c.Value != nil {
				t.configs[c.Name] = config{*c.Value, c.Source == kmsg.ConfigSourceDynamicTopicConfig}
			}
		}
		return nil
	}
	return kerr.UnknownTopicOrPartition
}

// setConfigs also resets the configs with the given names to their defaults.
func (c *cluster) setConfigs(ctx context.Context, topic string, set settings, reset ...string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}
	for name, value := range set {
		request.Resources[0].Configs = append(request.Resources[0].Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	for _, name := range reset {
		request.Resources[0].Configs = append(request.Resources[0].Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	response, err := request.RequestWith(ctx, c.kafka)
	if err == nil {
		for _, resource := range response.Resources {
			err = cmp.Or(err, withMessage(kerr.ErrorForCode(resource.ErrorCode), resource.ErrorMessage))
		}
	}
	if err != nil {
		return fmt.Errorf("alter the configs in %s: %w", c.name, err)
	}
	return nil
}

// omissions say why configs are not copied. Their keys have the form name=value.
type omissions map[string]string

// withImplied completes a source's configs with those by which Stela rejects records. A source that
// is too old for such a config, or hides it, must not leave it to the defaults of Stela's nodes.
func withImplied(source configs) configs {
	timeLimit := cmp.Or(source["message.timestamp.difference.max.ms"], config{value: strconv.FormatInt(math.MaxInt64, 10)})
	timeLimit.own = false
	all := configs{
		"message.timestamp.after.max.ms":  timeLimit,
		"message.timestamp.before.max.ms": timeLimit,
		"max.decompressed.message.bytes":  {value: "2147483639"},
		maxMessageBytes:                   {value: strconv.Itoa(63 << 20)},
		cleanupPolicy:                     {value: "delete"},   // A compacted topic rejects records without keys.
		"compression.type":                {value: "producer"}, // Another codec may make a batch too large.
		"min.insync.replicas":             {value: "1"},
		eventStore:                        {value: "false"}, // Each copy is created with it.
	}
	maps.Copy(all, source)
	return all
}

// changes returns the settings that give a copy the effective configs of its source, on a cluster
// with so many nodes. It skips the configs in omitted, and adds to them.
func changes(source, copied configs, nodes int, omitted omissions) settings {
	set := settings{}
	_, inherits := copied[placed.DefaultsConfig]
	for name, want := range withImplied(source) {
		have, known := copied[name]
		number, _ := strconv.Atoi(want.value)
		reason := ""
		switch {
		case strings.HasPrefix(name, "copy.") || omitted[name+"="+want.value] != "":
		case known && want.value == have.value && (have.own == want.own || have.own && !inherits):
		case !known:
			reason = "Stela does not have this config"
		case strings.HasSuffix(name, ".throttled.replicas") || name == "message.format.version" || name == "message.downconversion.enable":
			reason = "it applies only to Kafka's brokers"
		case name == "min.insync.replicas" && number > nodes/2+1:
			reason = "it exceeds a majority of Stela's nodes, which every write reaches"
		case !want.own && (strings.HasPrefix(name, "remote.") || strings.HasPrefix(name, "local.")):
			// A copy may be tiered although its source is not.
		default:
			set[name] = want.value
		}
		if reason != "" && want.own {
			omitted[name+"="+want.value] = reason
		}
	}
	return set
}

// asInSource returns the changes that give a copy some settings in the way that its source has them. The copy
// inherits the defaults of the source's brokers, because a topic manager would delete them as undeclared configs.
// Until Stela's nodes support that, the copy sets them.
func asInSource(source, copied configs, wanted settings) (set settings, reset []string) {
	stored, inherits := copied[placed.DefaultsConfig]
	if !inherits {
		return wanted, nil
	}
	set, defaults := settings{}, placed.ParseDefaults(stored.value)
	for name, value := range wanted {
		if source[name].own {
			set[name] = value
			continue
		}
		defaults[name], reset = value, append(reset, name)
	}
	if len(reset) > 0 {
		set[placed.DefaultsConfig] = defaults.String()
	}
	return set, reset
}

// applyAccepted calls apply with as many of the settings as Stela accepts, and adds the others to omitted.
func applyAccepted(set settings, omitted omissions, apply func(settings) error) error {
	rejection := func(err error) string {
		if code, ok := errors.AsType[*kerr.Error](err); ok && code.Code == kerr.InvalidConfig.Code {
			return code.Description
		}
		return ""
	}
	if len(set) == 0 {
		return nil
	}
	if err := apply(set); rejection(err) == "" {
		return err
	}
	// A config may be valid only together with another, so the rejected ones get a second turn.
	accepted, names := settings{}, slices.Sorted(maps.Keys(set))
	for i, name := range slices.Repeat(names, 2) {
		if _, done := accepted[name]; done {
			continue
		}
		accepted[name] = set[name]
		err := apply(accepted)
		if err == nil {
			continue
		}
		// With another retention, the copy would delete records that the source keeps.
		if rejection(err) == "" || i >= len(names) && (name == cleanupPolicy || strings.HasPrefix(name, "retention.")) {
			return err
		}
		if delete(accepted, name); i >= len(names) {
			omitted[name+"="+set[name]] = rejection(err)
		}
	}
	return nil
}
