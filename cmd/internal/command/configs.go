package command

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeConfigs returns the configs of topics, groups or brokers. Unlike kadm, it knows groups,
// and keeps each config's documentation and whether it is read-only.
func DescribeConfigs(ctx context.Context, cl *kgo.Client, kind kmsg.ConfigResourceType, names ...string) ([]kmsg.DescribeConfigsResponseResource, error) {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.IncludeDocumentation, request.IncludeSynonyms = true, true
	for _, name := range names {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name})
	}
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	return response.Resources, nil
}

// GroupConfigs returns the configs of a group as kadm returns those of a topic.
func GroupConfigs(ctx context.Context, cl *kgo.Client, group string) ([]kadm.Config, error) {
	resources, err := DescribeConfigs(ctx, cl, kmsg.ConfigResourceTypeGroupConfig, group)
	var configs []kadm.Config
	for _, resource := range resources {
		err = cmp.Or(err, kerr.ErrorForCode(resource.ErrorCode))
		for _, c := range resource.Configs {
			config := kadm.Config{Key: c.Name, Value: c.Value, Sensitive: c.IsSensitive, Source: c.Source}
			for _, s := range c.ConfigSynonyms {
				config.Synonyms = append(config.Synonyms, kadm.ConfigSynonym{Key: s.Name, Value: s.Value, Source: s.Source})
			}
			configs = append(configs, config)
		}
	}
	return configs, err
}

// AlterConfigs sets and removes configs of topics, groups or brokers. The broker "" stands for all.
func AlterConfigs(ctx context.Context, cl *kgo.Client, kind kmsg.ConfigResourceType, names []string, set Assignments, remove []string) (Outcomes, error) {
	var changes []kmsg.IncrementalAlterConfigsRequestResourceConfig
	for _, name := range remove {
		changes = append(changes, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		changes = append(changes, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: new(set[name])})
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for _, name := range names {
		request.Resources = append(request.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name, Configs: changes})
	}
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	outcomes := Outcomes{}
	for _, r := range response.Resources {
		outcomes[r.ResourceName] = ResponseError(r.ErrorCode, r.ErrorMessage)
	}
	return outcomes, nil
}
