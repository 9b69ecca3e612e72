package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/offline"
)

// RestoreGroups gives groups and queues their positions in a topic that has kept its offsets, and returns
// their names. It moves none that has a position there already, so it is safe to repeat.
func (c *Cluster) RestoreGroups(ctx context.Context, topic string, groups []offline.Group) (restored []string, failure error) {
	for i := range groups {
		g, kind, restore := &groups[i], "group", c.restoreGroup
		if g.IsQueue {
			kind, restore = "queue", c.restoreQueue
		}
		attempt, cancel := context.WithTimeout(ctx, retryTime)
		changed, err := restore(attempt, topic, g)
		cancel()
		if errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.NonEmptyGroup) {
			err = errors.New("it has members; stop them, and run the command again")
		}
		switch {
		case err != nil:
			failure = errors.Join(failure, fmt.Errorf("topic %s is restored, but %s %q is not: %w", topic, kind, g.Name, err))
		case changed:
			restored = append(restored, g.Name)
		default:
			c.Note("%s %q already has a position in topic %s, and keeps it", kind, g.Name, topic)
		}
	}
	return restored, failure
}

func (c *Cluster) restoreGroup(ctx context.Context, topic string, g *offline.Group) (changed bool, _ error) {
	admin := command.NewAdmin(c.Kafka)
	present, err := admin.FetchOffsets(ctx, g.Name)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return false, err
	}
	var offsets kadm.Offsets
	for _, p := range g.Positions {
		if committed, ok := present.Lookup(topic, p.Partition); !ok || committed.At < 0 {
			// The copy has leader epochs of its own, and an old one would make consumers truncate.
			offsets.Add(kadm.Offset{Topic: topic, Partition: p.Partition, At: p.Offset, LeaderEpoch: -1, Metadata: p.Metadata})
		}
	}
	if len(offsets) == 0 {
		return false, nil
	}
	return true, admin.CommitAllOffsets(ctx, g.Name, offsets)
}

func (c *Cluster) restoreQueue(ctx context.Context, topic string, g *offline.Group) (changed bool, _ error) {
	if consumes, err := c.consumes(ctx, g.Name, topic); err != nil || consumes {
		return false, err
	}
	if err := c.restoreQueueConfigs(ctx, g); err != nil {
		return false, err
	}
	starts := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
	for _, p := range g.Positions {
		starts.Partitions = append(starts.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p.Partition, StartOffset: p.Offset})
	}
	request := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	request.GroupID, request.Topics = g.Name, []kmsg.AlterShareGroupOffsetsRequestTopic{starts}
	response, err := request.RequestWith(ctx, c.Kafka)
	if err != nil {
		return false, err
	}
	err = command.ResponseError(response.ErrorCode, response.ErrorMessage)
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, command.ResponseError(p.ErrorCode, p.ErrorMessage))
		}
	}
	return true, err
}

func (c *Cluster) consumes(ctx context.Context, queue, topic string) (bool, error) {
	request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: queue}}
	response, err := request.RequestWith(ctx, c.Kafka)
	if err != nil || len(response.Groups) != 1 {
		return false, cmp.Or(err, errors.New("the response lacks the queue"))
	}
	g := &response.Groups[0]
	found := slices.ContainsFunc(g.Topics, func(t kmsg.DescribeShareGroupOffsetsResponseGroupTopic) bool { return t.Topic == topic })
	return found, command.ResponseError(g.ErrorCode, g.ErrorMessage)
}

// restoreQueueConfigs is for a queue that was deleted too. One that has any configs keeps them.
func (c *Cluster) restoreQueueConfigs(ctx context.Context, g *offline.Group) error {
	if len(g.Configs) == 0 {
		return nil
	}
	resources, err := command.DescribeConfigs(ctx, c.Kafka, kmsg.ConfigResourceTypeGroupConfig, g.Name)
	if err != nil {
		return err
	}
	isSet := func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Source == kmsg.ConfigSourceGroupConfig
	}
	for _, r := range resources {
		if r.ErrorCode != 0 || slices.ContainsFunc(r.Configs, isSet) {
			return command.ResponseError(r.ErrorCode, r.ErrorMessage)
		}
	}
	outcomes, err := command.AlterConfigs(ctx, c.Kafka, kmsg.ConfigResourceTypeGroupConfig, []string{g.Name}, g.Configs, nil)
	return cmp.Or(err, outcomes[g.Name])
}
