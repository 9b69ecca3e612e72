package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// rejections are the reasons for which a coordinator changes nothing. The response to a change is the
// index of one, so the order is part of the protocol.
var rejections = []error{nil, group.ErrGroupNotFound, group.ErrNonEmptyGroup, group.ErrOffsetsMoved, group.ErrTooManyGroups, group.ErrShareGroup, group.ErrDisplayOnly}

func writeOutcome(w *rpc.Writer, err error) error {
	i := slices.IndexFunc(rejections, func(known error) bool { return errors.Is(err, known) })
	if i < 0 {
		return err
	}
	w.Int(int64(i))
	return nil
}

// change sends a group's name and the rest of a request to its coordinator.
func (a *Admin) change(ctx context.Context, name string, kind uint8, rest rpc.Writer) error {
	shard, err := a.broker.CoordinatorShardOf(name)
	if err != nil {
		return err
	}
	var w rpc.Writer
	writeTexts(&w, name)
	w.Rest(rest)
	r, err := a.askCoordinator(ctx, shard, kind, w)
	if err != nil {
		return err
	}
	switch i := r.Int(); {
	case r.Invalid || i < 0 || i >= int64(len(rejections)):
		return fmt.Errorf("unknown response of the coordinator: %w", apierr.ErrTimedOut)
	case i > 0:
		return fmt.Errorf("group %.100q: %w", name, rejections[i])
	}
	return nil
}

// DeleteGroup deletes a group that has no members, with its offsets.
func (a *Admin) DeleteGroup(ctx context.Context, name string) error {
	return a.change(ctx, name, kinds.CallDeleteGroup, nil)
}

func handleDeleteGroup(ctx context.Context, shard broker.CoordinatorShard, r *rpc.Reader, w *rpc.Writer) error {
	request := &group.Delete{Group: readText(r)}
	if err := checkMessage(r); err != nil {
		return err
	}
	_, err := shard.Group(ctx, request)
	return writeOutcome(w, err)
}

// A Move sets a group's offset in one partition.
type Move struct {
	Partition int32
	From      *record.Offset // the offset that the group must have, -1 for none; nil for any
	To        record.Offset
}

// SetOffsets stores offsets for a group that has no members, all or none. It creates the group if
// necessary. Each offset must lie within its partition, because a consumer would otherwise jump to
// wherever its auto.offset.reset says.
//
//	request: group, list of (partition, whether there is an expected offset, that offset, new offset)
func (a *Admin) SetOffsets(ctx context.Context, name string, topic *meta.Topic, moves []Move) error {
	var w rpc.Writer
	w.Int(int64(len(moves)))
	seen := map[int32]bool{}
	for _, m := range moves {
		if m.Partition < 0 || int(m.Partition) >= len(topic.Partitions) || seen[m.Partition] {
			return fmt.Errorf("partition %d: name each of the partitions 0 to %d at most once: %w", m.Partition, len(topic.Partitions)-1, apierr.ErrInvalidRequest)
		}
		seen[m.Partition] = true
		id := topic.Partitions[m.Partition].Partition
		_, span, err := a.span(id)
		if err != nil {
			return err
		}
		if m.To < span.First || m.To > span.Next {
			return fmt.Errorf("offset %d of partition %d: use %d to %d: %w", m.To, m.Partition, span.First, span.Next, apierr.ErrInvalidRequest)
		}
		from := record.Offset(-1)
		if m.From != nil {
			from = *m.From
		}
		w.Int(int64(id))
		w.Bool(m.From != nil)
		w.Int(int64(from))
		w.Int(int64(m.To))
	}
	return a.change(ctx, name, kinds.CallSetOffsets, w)
}

func (a *Admin) handleSetOffsets(ctx context.Context, shard broker.CoordinatorShard, r *rpc.Reader, w *rpc.Writer) error {
	commit := &group.OffsetCommit{Group: readText(r), Generation: group.NoGeneration, Retention: -1, Topics: make([]group.CommitTopic, 1)}
	view, committed := a.broker.View(), &commit.Topics[0]
	commit.Expected = map[record.Partition]record.Offset{}
	for range r.Count() {
		id, conditional, from, to := record.Partition(r.Int()), r.Bool(), record.Offset(r.Int()), record.Offset(r.Int())
		topic, number := view.Partition(id)
		if topic == nil {
			return apierr.ErrUnknownTopicOrPartition
		}
		if conditional {
			commit.Expected[id] = from
		}
		committed.Name = topic.Name
		committed.Partitions = append(committed.Partitions, group.CommitPartition{Index: number, Offset: to, LeaderEpoch: -1})
	}
	if err := checkMessage(r); err != nil {
		return err
	}
	return writeOutcome(w, setOffsets(ctx, shard, commit))
}

func setOffsets(ctx context.Context, shard broker.CoordinatorShard, commit *group.OffsetCommit) error {
	response, err := shard.Group(ctx, commit)
	if errors.Is(err, group.ErrUnknownMember) { // Only members may commit for a group that has any.
		return group.ErrNonEmptyGroup
	}
	if err != nil {
		return err
	}
	for _, p := range response.(*group.CommitResult).Topics[0].Partitions {
		if p.Err != nil {
			return p.Err
		}
	}
	return nil
}
