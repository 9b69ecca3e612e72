package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// ErrConsumerGroup says that a queue cannot have the name of a consumer group (69).
var ErrConsumerGroup = errors.New("a consumer group has this name; choose another one for the queue, or delete that group")

func isTransient(err error) bool {
	return errors.Is(err, apierr.ErrLeaderNotAvailable) || errors.Is(err, apierr.ErrNotLeader)
}

// Find returns a queue, or an error that wraps group.ErrGroupNotFound.
func (s *Service) Find(name string) (*meta.Group, error) {
	// A node that has just started may know a queue of that name whose topics are long gone.
	if err := s.broker.Metadata().NotFoundError(nil); err != nil {
		return nil, err
	}
	if g := s.broker.View().Group(name); g.IsQueue {
		return g, nil
	}
	return nil, fmt.Errorf("there is no queue %.100q; create it first: %w", name, group.ErrGroupNotFound)
}

// FindWith returns a queue that delivers the records of a topic.
func (s *Service) FindWith(name string, topic *meta.Topic) (*meta.Group, error) {
	g, err := s.Find(name)
	if err != nil {
		return nil, err
	}
	if !g.Consumes(topic.ID) {
		return nil, fmt.Errorf("queue %q does not consume topic %s; add the topic to it first: %w", name, topic.Name, group.ErrGroupNotFound)
	}
	return g, nil
}

func (s *Service) partitionsOf(topic *meta.Topic) (partitions []*broker.Partition, err error) {
	partitions = make([]*broker.Partition, len(topic.Partitions))
	for i := range partitions {
		if partitions[i], err = s.broker.PartitionOf(topic, int32(i)); err != nil {
			return nil, err
		}
	}
	return partitions, nil
}

// CheckName returns an error unless a queue has the name, or could have it.
func (s *Service) CheckName(ctx context.Context, name string) error {
	if s.broker.View().Group(name).IsQueue {
		return nil
	}
	if err := meta.CheckGroupName(name); err != nil {
		return err
	}
	_, err := s.Members(ctx, name)
	return err
}

// Subscribe creates a queue if necessary, and adds the topics that it does not consume yet. Where a deleted
// queue of that name has left a position, the queue continues there, and from does not apply.
func (s *Service) Subscribe(ctx context.Context, by Caller, name string, topics []*meta.Topic, from meta.Reset) error {
	return s.subscribe(ctx, by, name, topics, from, true)
}

// Restart is Subscribe that obeys from even where a deleted queue has left a position.
func (s *Service) Restart(ctx context.Context, by Caller, name string, topics []*meta.Topic, from meta.Reset) error {
	return s.subscribe(ctx, by, name, topics, from, false)
}

func (s *Service) subscribe(ctx context.Context, by Caller, name string, topics []*meta.Topic, from meta.Reset, resume bool) error {
	if err := s.CheckName(ctx, name); err != nil {
		return err
	}
	g, change := s.broker.View().Group(name), &meta.AlterQueue{Name: name}
	for _, topic := range topics {
		if g.Consumes(topic.ID) {
			continue
		}
		if err := s.checkNewTopic(by, g, topic); err != nil {
			return err
		}
		offsets, err := s.Locate(ctx, topic, from)
		if err != nil {
			return err
		}
		change.Start = append(change.Start, meta.QueueStart{Topic: topic.ID, Guest: !s.mayRestrict(by, topic), Resume: resume, Offsets: offsets})
	}
	if letters := s.broker.View().TopicByName(g.Options.DeadLetterTopic); letters != nil && len(change.Start) > 0 {
		if former := g.FormerSubscription(letters.ID); former != nil && former.Redrive { // The redriven letters must not count again.
			change.Start = append(change.Start, meta.QueueStart{Topic: letters.ID, Redrive: true})
		}
	}
	if g.IsQueue && len(change.Start) == 0 {
		return nil
	}
	return s.alter(ctx, change)
}

func (s *Service) alter(ctx context.Context, change *meta.AlterQueue) error {
	_, err := s.broker.Metadata().Submit(ctx, change)
	return err
}

// checkIdle returns an error if Kafka clients are consuming a queue.
func (s *Service) checkIdle(ctx context.Context, name string) error {
	members, err := s.Members(ctx, name)
	if len(members) > 0 {
		return fmt.Errorf("queue %q has %d members: %w", name, len(members), group.ErrNonEmptyGroup)
	}
	return err
}

// Reset makes a queue without members forget its deliveries in some partitions, and start at the
// given offsets. It creates the queue if necessary.
func (s *Service) Reset(ctx context.Context, by Caller, name string, offsets map[*meta.Topic]map[int32]record.Offset) error {
	return s.reset(ctx, by, name, offsets, nil)
}

// reset also takes the topics in which the offsets are those of the queue's redrives.
func (s *Service) reset(ctx context.Context, by Caller, name string, offsets map[*meta.Topic]map[int32]record.Offset, letters map[*meta.Topic]bool) error {
	if err := s.CheckName(ctx, name); err != nil {
		return err
	}
	if err := s.checkIdle(ctx, name); err != nil {
		return err
	}
	change := &meta.AlterQueue{Name: name}
	for topic, reset := range offsets {
		if err := s.checkNewTopic(by, s.broker.View().Group(name), topic); err != nil {
			return err
		}
		others, err := s.Locate(ctx, topic, s.broker.View().Group(name).Options.Reset)
		if err != nil {
			return err
		}
		// An offset beyond the end would skip the records that arrive before the next worker does.
		ends, err := s.Locate(ctx, topic, meta.Reset{})
		if err != nil {
			return err
		}
		for partition, offset := range reset {
			reset[partition] = min(offset, ends[partition])
		}
		change.Start = append(change.Start, meta.QueueStart{Topic: topic.ID, Redrive: letters[topic], Guest: !s.mayRestrict(by, topic), Offsets: others, Reset: reset})
	}
	return s.alter(ctx, change)
}

// Unsubscribe removes topics from a queue without members.
func (s *Service) Unsubscribe(ctx context.Context, name string, topics []record.TopicID) error {
	return s.shrink(ctx, &meta.AlterQueue{Name: name, Remove: topics})
}

// Delete deletes a queue without members. The records of its topics stay, and so do its positions.
func (s *Service) Delete(ctx context.Context, name string, withConfigs bool) error {
	return s.shrink(ctx, &meta.AlterQueue{Name: name, Delete: true, DeleteConfigs: withConfigs})
}

func (s *Service) shrink(ctx context.Context, change *meta.AlterQueue) error {
	if _, err := s.Find(change.Name); err != nil {
		return err
	}
	if err := s.checkIdle(ctx, change.Name); err != nil {
		return err
	}
	return s.alter(ctx, change)
}

// Locate returns the offset at which a queue would start in each partition of a topic.
//
//	item:   a timestamp as for broker.ListOffsets
//	result: offset
func (s *Service) Locate(ctx context.Context, topic *meta.Topic, from meta.Reset) ([]record.Offset, error) {
	timestamp := broker.TimestampLatest
	if from.Earliest {
		timestamp = broker.TimestampEarliest
	} else if from.At > 0 {
		timestamp = from.At
	} else if from.Age > 0 {
		timestamp = max(s.broker.Now().Add(-from.Age).UnixMilli(), 0)
	}
	partitions, err := s.partitionsOf(topic)
	if err != nil {
		return nil, err
	}
	offsets := make([]record.Offset, len(partitions))
	return offsets, callEach(ctx, s, kinds.CallQueueLocate, partitions,
		func(p *broker.Partition) *broker.Partition { return p },
		func(w *rpc.Writer, _ *broker.Partition) { w.Int(timestamp) },
		func(r *rpc.Reader, p *broker.Partition) { offsets[p.Number()] = record.Offset(r.Int()) })
}

func (s *Service) handleLocate(ctx context.Context, _ *leadership, r *rpc.Reader, w *rpc.Writer) error {
	checks := broker.LeadershipChecks{}
	var loading error
	err := s.handleEach(r, func(p *broker.Partition) error {
		end, err := p.HighWatermark() // It is read first, so that no record can slip in between.
		if err != nil {
			return err
		}
		found, err := s.broker.ListOffsets(ctx, checks, p, r.Int())
		if found.Offset < 0 {
			found.Offset = end
		}
		if w.Int(int64(found.Offset)); errors.Is(err, apierr.ErrLoading) { // The other partitions load meanwhile.
			loading, err = err, nil
		}
		return err
	})
	return cmp.Or(err, loading)
}
