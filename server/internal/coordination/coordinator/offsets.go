package coordinator

import (
	"context"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// commitOffsets adds to each partition its cluster-wide number, so that a deleted topic's offsets are never taken for those
// of a new topic of the same name. Unknown partitions are refused, and the others submitted.
func (c *Coordinator) commitOffsets(r *group.OffsetCommit, submit func(known *group.OffsetCommit) (group.Response, error)) (group.Response, error) {
	view := c.config.Metadata.View()
	known := *r
	known.Topics = make([]group.CommitTopic, len(r.Topics))
	result := &group.CommitResult{Topics: make([]group.CommitTopicResult, len(r.Topics))}
	for i, topic := range r.Topics {
		known.Topics[i].Name = topic.Name
		result.Topics[i] = group.CommitTopicResult{Name: topic.Name, Partitions: make([]group.CommitPartitionResult, len(topic.Partitions))}
		found := view.TopicByName(topic.Name)
		for j, p := range topic.Partitions {
			result.Topics[i].Partitions[j].Index = p.Index
			if found == nil || p.Index < 0 || int(p.Index) >= len(found.Partitions) {
				result.Topics[i].Partitions[j].Err = c.config.Metadata.NotFoundError(apierr.ErrUnknownTopicOrPartition)
				continue
			}
			p.Number = found.Partitions[p.Index].Partition
			known.Topics[i].Partitions = append(known.Topics[i].Partitions, p)
		}
	}
	response, err := submit(&known)
	if err != nil {
		return nil, err
	}
	for i, topic := range response.(*group.CommitResult).Topics {
		answered := topic.Partitions
		for j := range result.Topics[i].Partitions {
			if p := &result.Topics[i].Partitions[j]; p.Err == nil {
				p.Err, answered = answered[0].Err, answered[1:]
			}
		}
	}
	return result, nil
}

// fetchOffsets leaves out the offsets of deleted topics that are still there. It verifies the leadership afterwards: an
// offset that was committed at another coordinator must not be missed.
func (c *Coordinator) fetchOffsets(ctx context.Context, r *group.OffsetFetch) (group.Response, error) {
	response, err := c.submit(ctx, r)
	if err != nil {
		return nil, err
	}
	if err := c.config.Group.VerifyLeader(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", apierr.ErrNotCoordinator, err)
	}
	view := c.config.Metadata.View()
	result := response.(*group.FetchResult)
	for i := range result.Topics {
		topic := &result.Topics[i]
		retained := topic.Partitions[:0]
		for _, p := range topic.Partitions {
			if p.Offset >= 0 && view.IsDeleted(p.Number) {
				if r.All {
					continue
				}
				p = group.FetchPartitionResult{Index: p.Index, Offset: -1, LeaderEpoch: -1}
			}
			retained = append(retained, p)
		}
		topic.Partitions = retained
	}
	if r.All {
		result.Topics = slices.DeleteFunc(result.Topics, func(t group.FetchTopicResult) bool { return len(t.Partitions) == 0 })
	}
	return result, nil
}

// HasGroups reports whether this replica knows any group.
func (c *Coordinator) HasGroups() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machine.HasGroups()
}

// EachOffset visits the offsets that this replica has applied. visit must not call the coordinator.
func (c *Coordinator) EachOffset(visit group.OffsetVisitor) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.machine.EachOffset(visit)
}

// IsDisplayOnly is group.StateMachine.IsDisplayOnly for what this replica has applied.
func (c *Coordinator) IsDisplayOnly(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machine.IsDisplayOnly(name)
}

// HasReader is group.StateMachine.HasReader for what this replica has applied.
func (c *Coordinator) HasReader(topic string, partition record.Partition, offset record.Offset, ends map[record.Partition]record.Offset, needed int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machine.HasReader(topic, partition, offset, ends, needed)
}
