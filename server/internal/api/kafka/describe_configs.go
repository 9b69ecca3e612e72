package kafka

import (
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// DescribeConfigs (key 32), versions 1 to 4.
//
// Behaviour: returns all configs, including those with default values, of topics, of groups, of this broker, or (with an
// empty broker name) of the cluster. Only a broker itself knows what it was started with, so clients ask each
// one. A missing or empty list of names means all configs.
//
// Versions: 1 adds sources and synonyms; 3 adds types and documentation; 4 is flexible.

func describeConfigs(r *request, in *kmsg.DescribeConfigsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeConfigsResponse)
	type key struct {
		kind kmsg.ConfigResourceType
		name string
	}
	first := firstTime[key]()
	for i := range in.Resources {
		resource := &in.Resources[i]
		if !first(key{resource.ResourceType, resource.ResourceName}) {
			continue
		}
		response := kmsg.NewDescribeConfigsResponseResource()
		response.ResourceType, response.ResourceName = resource.ResourceType, resource.ResourceName
		entries, err := configEntries(r, resource)
		response.ErrorCode, response.ErrorMessage = r.code(err), errorMessage(err)
		response.Configs = []kmsg.DescribeConfigsResponseResourceConfig{}
		for j := range entries {
			if !r.reserveResponse(configBytes(in, &entries[j])) {
				return nil
			}
			response.Configs = append(response.Configs, describedConfig(in, &entries[j]))
		}
		out.Resources = append(out.Resources, response)
	}
	return out
}

func configEntries(r *request, in *kmsg.DescribeConfigsRequestResource) ([]meta.ConfigEntry, error) {
	view := r.broker().View()
	switch in.ResourceType {
	case kmsg.ConfigResourceTypeTopic:
		if err := meta.CheckTopicName(in.ResourceName); err != nil {
			return nil, err
		}
		topic := view.TopicByName(in.ResourceName)
		if topic == nil {
			return nil, apierr.ErrUnknownTopicOrPartition
		}
		return view.DescribeTopic(topic, in.ConfigNames...), nil
	case kmsg.ConfigResourceTypeBroker:
		if in.ResourceName == "" {
			return view.DescribeCluster(in.ConfigNames...), nil
		}
		if in.ResourceName != strconv.Itoa(int(r.broker().Node())) {
			return nil, fmt.Errorf("this is broker %d, not %q: %w", r.broker().Node(), in.ResourceName, errOtherBroker)
		}
		return view.DescribeBroker(in.ConfigNames...), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		if err := meta.CheckGroupName(in.ResourceName); err != nil {
			return nil, err
		}
		return view.DescribeGroup(in.ResourceName, in.ConfigNames...), nil
	default:
		return nil, fmt.Errorf("%s: %w", in.ResourceType, errResourceType)
	}
}

// configBytes estimates the size of a config in the response.
func configBytes(in *kmsg.DescribeConfigsRequest, entry *meta.ConfigEntry) int {
	n := len(entry.Name) + len(stringOrEmpty(entry.Value))
	if in.IncludeDocumentation {
		n += len(entry.Documentation)
	}
	if in.IncludeSynonyms {
		for i := range entry.Synonyms {
			n += structBytes/2 + len(entry.Synonyms[i].Name) + len(stringOrEmpty(entry.Synonyms[i].Value))
		}
	}
	return n
}

func describedConfig(in *kmsg.DescribeConfigsRequest, entry *meta.ConfigEntry) kmsg.DescribeConfigsResponseResourceConfig {
	c := kmsg.NewDescribeConfigsResponseResourceConfig()
	c.Name, c.Value, c.ReadOnly, c.IsSensitive = entry.Name, entry.Value, entry.ReadOnly, entry.Sensitive
	c.IsDefault = entry.IsDefault()
	c.Source = kmsg.ConfigSource(entry.Source)
	c.ConfigType = kmsg.ConfigType(entry.Type)
	if in.IncludeDocumentation {
		c.Documentation = new(entry.Documentation)
	}
	c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{}
	if in.IncludeSynonyms {
		for _, s := range entry.Synonyms {
			synonym := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			synonym.Name, synonym.Value, synonym.Source = s.Name, s.Value, kmsg.ConfigSource(s.Source)
			c.ConfigSynonyms = append(c.ConfigSynonyms, synonym)
		}
	}
	return c
}
