package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// noEffectPrefix begins the sentence by which a config's documentation says that a node ignores it.
const noEffectPrefix = "It has no effect "

// configsWithoutEffect returns, by topic and name, why configs that are set have no effect. That is
// only advice, so topics that cannot be described are left out.
func (g *globalFlags) configsWithoutEffect(ctx context.Context, topics []string) map[string]map[string]string {
	cl, err := g.connect(ctx) // kadm does not return the documentation of configs.
	if err != nil {
		return nil
	}
	defer cl.Close()
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.IncludeDocumentation = true
	for _, topic := range topics {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic})
	}
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return nil
	}
	all := map[string]map[string]string{}
	for _, resource := range response.Resources {
		reasons := map[string]string{}
		for _, config := range resource.Configs {
			if config.Source != kmsg.ConfigSourceDynamicTopicConfig || config.Documentation == nil {
				continue
			}
			if _, reason, found := strings.Cut(*config.Documentation, noEffectPrefix); found {
				reasons[config.Name] = "has no effect " + reason
			}
		}
		all[resource.ResourceName] = reasons
	}
	return all
}

// warnNoEffect prints a line for each config of the topics that has no effect.
func (g *globalFlags) warnNoEffect(ctx context.Context, topics []string) {
	if len(topics) == 0 {
		return
	}
	all := g.configsWithoutEffect(ctx, topics)
	for _, topic := range topics {
		for _, name := range slices.Sorted(maps.Keys(all[topic])) {
			fmt.Fprintf(g.Err, "stela: warning: %s of topic %s %s\n", name, topic, all[topic][name])
		}
	}
}
