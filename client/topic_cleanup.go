package client

import (
	"cmp"
	"context"
	"fmt"
	"strings"
)

// A Cleanup says how a topic loses records by itself. With the zero value, it keeps all of them.
type Cleanup struct {
	Expires   bool // a retention deletes the oldest records, by their age or by the size of the partition
	Compacted bool // a record may be deleted once its key has a newer one
}

// TopicCleanup returns how a topic loses records. It needs the permission DescribeConfigs, except for an event store
// whose nodes the client reaches over HTTP.
func (c *Client) TopicCleanup(ctx context.Context, topic string) (Cleanup, error) {
	admin, err := c.adminClient()
	if err != nil {
		return Cleanup{}, err
	}
	described, err := admin.DescribeTopicConfigs(ctx, topic)
	resource, missing := described.On(topic, nil)
	if err = cmp.Or(err, missing, resource.Err); IsDenied(err) && c.isEventStore(ctx, topic) {
		return Cleanup{}, nil
	} else if err != nil {
		return Cleanup{}, fmt.Errorf("read the retention of topic %s: %w", topic, err)
	}
	configs := map[string]string{}
	for _, config := range resource.Configs {
		configs[config.Key] = config.MaybeValue()
	}
	if configs[keyEventStore] == "true" {
		return Cleanup{}, nil
	}
	hasPolicy := func(policy string) bool { return strings.Contains(configs["cleanup.policy"], policy) }
	isLimited := func(key string) bool { return !strings.HasPrefix(configs[key], "-") }
	return Cleanup{Expires: hasPolicy("delete") && (isLimited("retention.ms") || isLimited("retention.bytes")), Compacted: hasPolicy("compact")}, nil
}
