package command

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// noEffectPrefix begins the sentence by which a config's documentation says that a node ignores it.
const noEffectPrefix = "It has no effect "

// ConfigsWithoutEffect returns, by resource and config, why configs that are set for topics, groups or
// brokers have no effect. That is only advice, so resources that cannot be described are left out.
func ConfigsWithoutEffect(ctx context.Context, cl *kgo.Client, kind kmsg.ConfigResourceType, names ...string) map[string]map[string]string {
	if len(names) == 0 {
		return nil
	}
	resources, _ := DescribeConfigs(ctx, cl, kind, names...)
	all := map[string]map[string]string{}
	for _, resource := range resources {
		_, own := describeResource(kind, resource.ResourceName)
		reasons := map[string]string{}
		for _, config := range resource.Configs {
			if config.Source != own || config.Documentation == nil {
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

// WarnNoEffect prints a line, after prefix, for each config of the resources that has no effect.
func WarnNoEffect(ctx context.Context, cl *kgo.Client, w io.Writer, prefix string, kind kmsg.ConfigResourceType, names ...string) {
	all := ConfigsWithoutEffect(ctx, cl, kind, names...)
	for _, name := range names {
		resource, _ := describeResource(kind, name)
		for _, config := range slices.Sorted(maps.Keys(all[name])) {
			fmt.Fprintf(w, "%s %s of %s %s\n", prefix, config, resource, all[name][config])
		}
	}
}

// describeResource returns what messages call a resource, and the source of its own configs.
func describeResource(kind kmsg.ConfigResourceType, name string) (string, kmsg.ConfigSource) {
	switch {
	case kind == kmsg.ConfigResourceTypeTopic:
		return "topic " + name, kmsg.ConfigSourceDynamicTopicConfig
	case kind == kmsg.ConfigResourceTypeGroupConfig:
		return "group " + Escape(name), kmsg.ConfigSourceGroupConfig
	case name == "":
		return "all brokers", kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	return "broker " + name, kmsg.ConfigSourceDynamicBrokerConfig
}
