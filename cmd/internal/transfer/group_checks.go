package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/server/offline"
)

// checkGroups returns an error before the first write to a closed topic if a group or a queue would not take
// its position. Any member counts, because one that subscribes to a pattern does not name a deleted topic.
func (j *job) checkGroups(ctx context.Context) error {
	if !j.isClosed {
		return nil
	}
	var obstacles []string
	for i := range j.Groups {
		g, check := &j.Groups[i], j.checkGroup
		if g.IsQueue {
			check = j.checkQueue
		}
		attempt, cancel := context.WithTimeout(ctx, retryTime)
		err := check(attempt, g)
		cancel()
		switch needed, isDenied := errors.AsType[groupDenial](err); {
		case hasMembers(err):
			obstacles = append(obstacles, nameOf(g)+" has members")
		case isDenied:
			obstacles = append(obstacles, fmt.Sprintf("the user needs %s on group %q", string(needed), g.Name))
		case err != nil:
			return fmt.Errorf("check %s: %w", nameOf(g), err)
		}
	}
	if len(obstacles) == 0 {
		return nil
	}
	outcome := "the restore stays unfinished"
	if j.result.Created {
		outcome = "nothing was restored"
	}
	return command.WithHint(fmt.Errorf("%s, so %s", strings.Join(obstacles, ", and "), outcome),
		"stop any members or get the permissions, and repeat the command; %s", withoutGroups)
}

// A groupDenial is the operation on a group that the user lacks. Kafka's protocol does not name it.
type groupDenial string

func (d groupDenial) Error() string { return "the user needs " + string(d) }

func needs(operation string, err error) error {
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		return groupDenial(operation)
	}
	return err
}

func (j *job) checkGroup(ctx context.Context, g *offline.Group) error {
	if !j.result.KeptOffsets {
		return nil
	}
	if offsets, err := j.missingOffsets(ctx, j.Topic, g); len(offsets) == 0 {
		return needs("Read", err)
	}
	return j.tryCommit(ctx, g.Name)
}

// tryCommit commits an offset for a partition that cannot exist. That stores nothing, but the node first
// checks the permission Read on the group, and that the group has no members.
func (j *job) tryCommit(ctx context.Context, group string) error {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = group
	request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: j.Topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: -1}}}}
	response, err := request.RequestWith(ctx, j.Kafka)
	if err != nil {
		return needs("Read", err) // Finding the coordinator needs a permission too.
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); hasMembers(err) || errors.Is(err, kerr.GroupAuthorizationFailed) {
				return needs("Read", err)
			}
		}
	}
	return nil
}

func (j *job) checkQueue(ctx context.Context, g *offline.Group) error {
	if g.Deleted || g.Redrives && !j.result.KeptOffsets { // The restore does not depend on their positions.
		return nil
	}
	if err := j.tryCommit(ctx, g.Name); err != nil {
		return err
	}
	// A queue that does not exist has no members, and placeQueues reports other errors.
	if described, _ := command.NewAdmin(j.Kafka).DescribeShareGroups(ctx, g.Name); len(described[g.Name].Members) > 0 {
		return kerr.NonEmptyGroup
	}
	if len(g.Configs) == 0 {
		return nil
	}
	if present, err := placed.QueueConfigs(ctx, j.Kafka, g.Name); err != nil || len(present) > 0 {
		return needs("DescribeConfigs", err)
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.ValidateOnly = true
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: g.Name}}
	response, err := request.RequestWith(ctx, j.Kafka)
	if err != nil {
		return err
	}
	for _, r := range response.Resources {
		err = cmp.Or(err, kerr.ErrorForCode(r.ErrorCode))
	}
	return needs("AlterConfigs", err)
}
