package clients

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const configSteps = 250

// usualConfigs are the values that a history chooses from, by the type of the resource. A few are typical mistakes.
var usualConfigs = map[kmsg.ConfigResourceType]map[string][]string{
	kmsg.ConfigResourceTypeTopic: {
		"cleanup.policy":                  {"delete", "compact", "compact,delete", "delete, compact", "", "Compact"},
		"compression.type":                {"producer", "zstd", "uncompressed", "none"},
		"delete.retention.ms":             {"0", "86400000", "-1"},
		"max.compaction.lag.ms":           {"60000", "86400000"},
		"max.message.bytes":               {"1048588", "10485760", "10MB"},
		"message.timestamp.after.max.ms":  {"60000", "9223372036854775807"},
		"message.timestamp.type":          {"CreateTime", "LogAppendTime"},
		"min.cleanable.dirty.ratio":       {"0.1", "0.50", "1", "0.0001", "10"},
		"min.compaction.lag.ms":           {"0", "3600000"},
		"min.insync.replicas":             {"1", "2", "0"},
		"retention.bytes":                 {"-1", "1073741824"},
		"retention.ms":                    {"-1", "604800000", "2592000000", " 3600000", "7d"},
		"retention.hours":                 {"1"},
		"segment.bytes":                   {"104857600", "1073741824"},
		"segment.ms":                      {"600000", "604800000"},
		"unclean.leader.election.enable":  {"true", "false", "True"},
		"message.timestamp.before.max.ms": {"86400000"},
	},
	kmsg.ConfigResourceTypeBroker: {
		"compression.type":                  {"producer", "lz4"},
		"log.cleaner.delete.retention.ms":   {"3600000"},
		"log.cleaner.min.compaction.lag.ms": {"0", "1000"},
		"log.cleanup.policy":                {"delete", "compact,delete"},
		"log.message.timestamp.type":        {"CreateTime", "LogAppendTime"},
		"log.retention.bytes":               {"-1", "2147483648"},
		"log.retention.hours":               {"24"},
		"log.retention.ms":                  {"-1", "86400000", "1d"},
		"log.roll.ms":                       {"3600000"},
		"message.max.bytes":                 {"1048588", "5242880"},
	},
	kmsg.ConfigResourceTypeGroupConfig: {
		"consumer.heartbeat.interval.ms": {"5000", "10000"},
		"consumer.session.timeout.ms":    {"45000", "60000"},
		"share.auto.offset.reset":        {"earliest", "latest", "by_duration:PT1H", "none"},
		"share.delivery.count.limit":     {"2", "10"},
		"share.isolation.level":          {"read_committed", "read_uncommitted"},
		"share.record.lock.duration.ms":  {"15000", "60000"},
	},
}

// A configResource is a topic, a group, a broker or, with an empty name, all brokers.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

var configResources = []configResource{
	{kmsg.ConfigResourceTypeTopic, "orders"},
	{kmsg.ConfigResourceTypeTopic, "prices"},
	{kmsg.ConfigResourceTypeTopic, "clicks"},
	{kmsg.ConfigResourceTypeGroupConfig, "billing"},
	{kmsg.ConfigResourceTypeBroker, "1"},
	allBrokers,
}

var allBrokers = configResource{kmsg.ConfigResourceTypeBroker, ""}

// minInsync is a config that Kafka sets for all brokers by itself, and that it does not let anyone remove there.
const minInsync = "min.insync.replicas"

// ownSource returns the source of the configs that are set for the resource itself.
func (r configResource) ownSource() kmsg.ConfigSource {
	switch {
	case r.kind == kmsg.ConfigResourceTypeTopic:
		return kmsg.ConfigSourceDynamicTopicConfig
	case r.kind == kmsg.ConfigResourceTypeGroupConfig:
		return kmsg.ConfigSourceGroupConfig
	case r.name == "":
		return kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	return kmsg.ConfigSourceDynamicBrokerConfig
}

// A configStep is one request of a history, with all that a client sees after it.
type configStep struct {
	request string
	seen    map[string]string // by subjects such as "TOPIC orders retention.ms value"
}

// configDifferences are all that TestBehaviourOfConfigs accepts. The reference lists them.
var configDifferences = []configDifference{
	// Stela has configs of its own, and some that Kafka 4 has removed.
	{`TOPIC \w+ (copy\.\w+|eventstore\.\w+|message\.(downconversion.enable|format.version|timestamp.difference.max.ms)) (value|kind)`, ``, `.*`},
	{`TOPIC \w+ (copy\.\w+|eventstore\.\w+|message\.(downconversion.enable|format.version|timestamp.difference.max.ms)) source`, ``, `DEFAULT_CONFIG`},
	// Kafka loses track of a default that is given in another unit.
	{`TOPIC \w+ retention.ms source`, `DEFAULT_CONFIG`, `STATIC_BROKER_CONFIG`},
	{`BROKER 1 log.retention.hours (value|synonyms)`, `.*`, `720|.*log.retention.ms=.*`},
	// Both reject the request.
	{`the response`, `INVALID_REQUEST`, `INVALID_CONFIG`},
	{`the response`, `INVALID_CONFIG`, `UNKNOWN_TOPIC_OR_PARTITION`},
}

// A configDifference consists of regular expressions for a subject, and for what each server says about it.
type configDifference struct{ subject, kafka, stela string }

// TestBehaviourOfConfigs creates, alters, prunes and describes the configs of topics, groups and brokers.
func TestBehaviourOfConfigs(t *testing.T) {
	onKafka, onStela := runOnBoth(t, startComparison(t, "log.retention.hours=720", "log.segment.bytes=536870912"), configHistory)
	whole := func(pattern, text string) bool { return regexp.MustCompile("^(" + pattern + ")$").MatchString(text) }
	judged := map[[3]string]bool{}
	for i, step := range onKafka {
		subjects := maps.Clone(step.seen)
		maps.Copy(subjects, onStela[i].seen)
		for _, subject := range slices.Sorted(maps.Keys(subjects)) {
			kafka, stela := step.seen[subject], onStela[i].seen[subject]
			if kafka == stela || judged[[3]string{subject, kafka, stela}] {
				continue
			}
			judged[[3]string{subject, kafka, stela}] = true
			if !slices.ContainsFunc(configDifferences, func(d configDifference) bool {
				return whole(d.subject, subject) && whole(d.kafka, kafka) && whole(d.stela, stela)
			}) {
				t.Errorf("after step %d (%s), %s is %q in Kafka and %q in Stela", i, step.request, subject, kafka, stela)
			}
		}
		if t.Failed() {
			return // Later differences may only follow from these.
		}
	}
}

// A configAdmin plays one history.
type configAdmin struct {
	*testing.T
	kafka   *kgo.Client
	random  *rand.Rand
	changes int // of the topic "marker"
}

func configHistory(t *testing.T, c *contender) (steps []configStep) {
	a := &configAdmin{T: t, kafka: franz(t, c.options...), random: c.random}
	for _, topic := range []string{"marker", "orders", "prices"} {
		a.create(topic, nil, false)
	}
	a.check(kerr.ErrorForCode(a.replace(allBrokers, map[string]string{minInsync: "1"}, false)))
	a.awaitChanges()
	for range configSteps {
		request, code := a.step()
		a.awaitChanges()
		seen := map[string]string{"the response": errorName(code)}
		for _, r := range configResources {
			a.observe(r, seen)
		}
		steps = append(steps, configStep{request, seen})
	}
	return steps
}

func errorName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	return kerr.TypedErrorForCode(code).Message
}

func pickOne[T any](random *rand.Rand, items []T) T { return items[random.IntN(len(items))] }

// step sends a random request.
func (a *configAdmin) step() (request string, code int16) {
	r, declared := pickOne(a.random, configResources), map[string]string{}
	for range 1 + a.random.IntN(3) {
		name := pickOne(a.random, slices.Sorted(maps.Keys(usualConfigs[r.kind])))
		declared[name] = pickOne(a.random, usualConfigs[r.kind][name])
	}
	verbs := []string{"set", "set", "delete", "replace", "prune"}
	if r.kind == kmsg.ConfigResourceTypeTopic {
		verbs = append(verbs, "create", "recreate", "append", "subtract")
	}
	verb, dryRun := pickOne(a.random, verbs), a.random.IntN(10) == 0
	if r == allBrokers && verb != "delete" {
		declared[minInsync] = "1"
	}
	var changes []kmsg.IncrementalAlterConfigsRequestResourceConfig
	change := func(op kmsg.IncrementalAlterConfigOp) {
		for _, name := range slices.Sorted(maps.Keys(declared)) {
			changes = append(changes, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: op, Value: new(declared[name])})
		}
	}
	switch verb {
	case "recreate":
		_, err := (&kmsg.DeleteTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &r.name}}}).RequestWith(a.Context(), a.kafka)
		a.check(err)
		code = a.create(r.name, declared, dryRun)
	case "create":
		code = a.create(r.name, declared, dryRun)
	case "replace":
		code = a.replace(r, declared, dryRun)
	case "set":
		change(kmsg.IncrementalAlterConfigOpSet)
	case "delete":
		change(kmsg.IncrementalAlterConfigOpDelete)
	case "append", "subtract":
		// If the topic does not set the list, Kafka starts from the built-in default, and Stela from the brokers' default.
		if slices.ContainsFunc(a.describe(r).Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
			return c.Name == "cleanup.policy" && c.Source != r.ownSource() && *c.Value != "delete"
		}) {
			return "nothing", 0
		}
		declared = map[string]string{"cleanup.policy": pickOne(a.random, []string{"compact", "delete"})}
		change(map[string]kmsg.IncrementalAlterConfigOp{"append": kmsg.IncrementalAlterConfigOpAppend, "subtract": kmsg.IncrementalAlterConfigOpSubtract}[verb])
	case "prune":
		change(kmsg.IncrementalAlterConfigOpSet)
		for _, c := range a.describe(r).Configs {
			if _, isDeclared := declared[c.Name]; !isDeclared && c.Source == r.ownSource() {
				changes = append(changes, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Name, Op: kmsg.IncrementalAlterConfigOpDelete})
			}
		}
	}
	if changes != nil {
		code = a.alter(r, changes, dryRun)
	}
	return fmt.Sprintf("%s %s %q %q, dry run: %t", verb, r.kind, r.name, declared, dryRun), code
}

func (a *configAdmin) check(err error) {
	a.Helper()
	if err != nil {
		a.Fatal(err)
	}
}

func (a *configAdmin) create(topic string, configs map[string]string, dryRun bool) int16 {
	wanted := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: 1, ReplicationFactor: -1}
	for name, value := range configs {
		wanted.Configs = append(wanted.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request := &kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, ValidateOnly: dryRun, Topics: []kmsg.CreateTopicsRequestTopic{wanted}}
	response, err := request.RequestWith(a.Context(), a.kafka)
	a.check(err)
	return response.Topics[0].ErrorCode
}

func (a *configAdmin) replace(r configResource, configs map[string]string, dryRun bool) int16 {
	resource := kmsg.AlterConfigsRequestResource{ResourceType: r.kind, ResourceName: r.name}
	for name, value := range configs {
		resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	request := &kmsg.AlterConfigsRequest{ValidateOnly: dryRun, Resources: []kmsg.AlterConfigsRequestResource{resource}}
	response, err := request.RequestWith(a.Context(), a.kafka)
	a.check(err)
	return response.Resources[0].ErrorCode
}

func (a *configAdmin) alter(r configResource, changes []kmsg.IncrementalAlterConfigsRequestResourceConfig, dryRun bool) int16 {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: r.kind, ResourceName: r.name, Configs: changes}
	request := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: dryRun, Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	response, err := request.RequestWith(a.Context(), a.kafka)
	a.check(err)
	return response.Resources[0].ErrorCode
}

func (a *configAdmin) describe(r configResource) kmsg.DescribeConfigsResponseResource {
	request := &kmsg.DescribeConfigsRequest{IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: r.kind, ResourceName: r.name}}}
	response, err := request.RequestWith(a.Context(), a.kafka)
	a.check(err)
	return response.Resources[0]
}

// awaitChanges returns once the server has applied all earlier changes. A broker of Kafka learns of them after the response, in
// order. It describes a topic's new configs before it has applied the other changes of the same batch, so one marker is not enough.
func (a *configAdmin) awaitChanges() {
	ctx, cancel := context.WithTimeout(a.Context(), smokeTimeout)
	defer cancel()
	marker := configResource{kmsg.ConfigResourceTypeTopic, "marker"}
	for range 2 {
		a.changes++
		value := strconv.Itoa(a.changes)
		a.check(kerr.ErrorForCode(a.alter(marker, []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "flush.ms", Value: &value}}, false)))
		for !slices.ContainsFunc(a.describe(marker).Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
			return c.Name == "flush.ms" && *c.Value == value
		}) {
			a.check(ctx.Err())
		}
	}
}

// meaningOf returns a value in one spelling. Stela describes a value as it was written, and Kafka as it was parsed.
func meaningOf(kind kmsg.ConfigType, value *string) string {
	text := strings.ReplaceAll(*cmp.Or(value, new("null")), " ", "")
	if number, err := strconv.ParseFloat(text, 64); err == nil && kind == kmsg.ConfigTypeDouble {
		return fmt.Sprint(number)
	}
	if kind == kmsg.ConfigTypeBoolean {
		return strings.ToLower(text)
	}
	return text
}

// observe adds what DescribeConfigs says about a resource. Of groups and brokers, it takes only the configs that
// histories change, because Stela has many others of its own, and lacks many of Kafka's.
func (a *configAdmin) observe(r configResource, seen map[string]string) {
	described, prefix := a.describe(r), fmt.Sprint(r.kind, " ", cmp.Or(r.name, "all"))
	seen[prefix] = errorName(described.ErrorCode)
	for _, c := range described.Configs {
		if r.kind != kmsg.ConfigResourceTypeTopic && usualConfigs[r.kind][c.Name] == nil {
			continue
		}
		var synonyms []string
		for _, s := range c.ConfigSynonyms {
			if s.Source != kmsg.ConfigSourceDefaultConfig && s.Source != kmsg.ConfigSourceStaticBrokerConfig { // Kafka omits some of these.
				synonyms = append(synonyms, fmt.Sprintf("%s:%s=%s", s.Source, s.Name, meaningOf(c.ConfigType, s.Value)))
			}
		}
		for aspect, text := range map[string]string{
			"value": meaningOf(c.ConfigType, c.Value), "source": c.Source.String(), "synonyms": strings.Join(synonyms, " "),
			"kind": fmt.Sprintf("%s, read-only: %t, sensitive: %t", c.ConfigType, c.ReadOnly, c.IsSensitive),
		} {
			seen[prefix+" "+c.Name+" "+aspect] = text
		}
	}
}
