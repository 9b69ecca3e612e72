package command

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// In Kafka's protocol a queue is a group of the type share. It has no committed offsets, so the
// commands for consumer groups leave it to 'stela queue'.

// ListConsumerGroups lists all groups except queues.
func ListConsumerGroups(ctx context.Context, adm *kadm.Client) (kadm.ListedGroups, error) {
	return ListGroups(ctx, adm, "classic", "consumer")
}

// ListQueues returns the sorted names of the queues.
func ListQueues(ctx context.Context, adm *kadm.Client) ([]string, error) {
	groups, err := ListGroups(ctx, adm, "share")
	// A node of an older release may ignore the type.
	maps.DeleteFunc(groups, func(_ string, g kadm.ListedGroup) bool { return g.ProtocolType != "share" })
	return groups.Groups(), err
}

// RejectQueues returns an error if one of the groups is a queue. Other errors are left to the
// requests of the caller.
func RejectQueues(ctx context.Context, adm *kadm.Client, groups ...string) error {
	if len(groups) == 0 {
		return nil
	}
	described, _ := adm.DescribeShareGroups(ctx, groups...)
	var failed Failures
	for _, name := range groups {
		if g, ok := described[name]; ok && g.Err == nil {
			failed = append(failed, WithHint(fmt.Errorf("%s is a queue, not a consumer group", name), "see 'stela queue --help'"))
		}
	}
	return failed.Err()
}

// GroupConfigs returns the configs of a group, for which kadm has no method.
func GroupConfigs(ctx context.Context, cl *kgo.Client, group string) ([]kadm.Config, error) {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.IncludeSynonyms = true
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}}
	response, err := request.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	var configs []kadm.Config
	for _, resource := range response.Resources {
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
