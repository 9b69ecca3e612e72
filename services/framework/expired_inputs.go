package framework

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// A database answers for the inputs that the log had when it first read their topic, and for all later
// ones. If retention removes such an input before a decision, the service exits. An operator accepts
// the loss by deleting the database, since a new one answers only for what is left.

// beginNewTopics gives the database a checkpoint at the oldest retained records of each topic of On
// that it has never read, and adds that checkpoint to local. It stores zeros too, so that an empty
// partition, or one that is added later, differs from an unread topic.
func (o *ownership) beginNewTopics(local, start client.Offsets) error {
	first := maps.Clone(start)
	maps.DeleteFunc(first, func(topic string, _ []int64) bool { return o.definition.sources[topic] == nil || len(local[topic]) > 0 })
	if len(first) == 0 {
		return nil
	}
	maps.Copy(local, first)
	o.localMu.Lock()
	defer o.localMu.Unlock()
	defer o.folder.unsynced.Add(1)
	return o.core.SaveCheckpoint(first, nil)
}

// beginCopies moves the database's checkpoint from 0 to the start of each partition that a link or an import has
// filled since, because a copy is created empty and gets the start of its source later. It returns the checkpoint.
// If the log does not say that a topic is a copy, the service has to assume a loss.
func (o *ownership) beginCopies(ctx context.Context, start client.Offsets) (local client.Offsets, moved bool, err error) {
	o.localMu.Lock()
	defer o.localMu.Unlock()
	if local, err = o.localCheckpoint(); err != nil {
		return nil, false, err
	}
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	for topic, unread := range progress.Combine(start, local, unreadStart) {
		if o.definition.sources[topic] == nil || !slices.ContainsFunc(unread, func(first int64) bool { return first > 0 }) {
			continue
		}
		copied, _ := o.topics.client.CopiedOffsets(ctx, topic)
		for i, first := range unread {
			if first > 0 && first <= copied.Offset(topic, int32(i)) {
				local.Set(topic, int32(i), first)
				moved = true
			}
		}
	}
	if !moved {
		return local, false, nil
	}
	defer o.folder.unsynced.Add(1)
	return local, true, o.core.SaveCheckpoint(local, nil)
}

// unreadStart returns a partition's start if its checkpoint is still at 0, and 0 otherwise.
func unreadStart(first, checkpoint int64) int64 {
	if checkpoint > 0 {
		return 0
	}
	return first
}

const copyStarted = "an input topic is a copy, and has got the first offsets of its source"

// restartForCopies turns the error of reading the inputs into a restart if a copy has just got its start.
func (o *ownership) restartForCopies(ctx context.Context, cause error) error {
	if !errors.Is(cause, client.ErrOutOfRange) {
		return cause
	}
	start, err := o.topics.awaitStartOffsets(ctx, o.topics.inputs())
	if err != nil {
		return err
	}
	if _, moved, err := o.beginCopies(ctx, start); !moved || err != nil {
		return cmp.Or(err, cause)
	}
	return restart(copyStarted)
}

// skipExpired moves from to the oldest retained record in each partition whose checkpoints have reached
// it, and logs the inputs that were lost. In other partitions, the reader will fail. The checkpoints have
// reached past parked inputs, so the expiry of one of those does not stop the instance that takes over.
func (o *ownership) skipExpired(t *term, start, from, reached client.Offsets) error {
	held, err := o.core.lot.InputPositions()
	awaited := t.awaited(start, held)
	for topic, offsets := range start {
		for i, first := range offsets {
			partition := int32(i)
			if reached.Offset(topic, partition) < first {
				continue
			}
			if at := awaited.Offset(topic, partition); at < first {
				o.logger.Warn("inputs expired before they were decided on", "service", o.definition.Name, "topic", topic, "partition", partition, "from", at, "to", first)
			}
			from.Set(topic, partition, max(first, from.Offset(topic, partition)))
		}
	}
	return err
}

// awaited lowers start to the inputs for which the checkpoints in the log still wait, apart from the
// parked ones that this instance holds. A checkpoint that does not know a topic has missed nothing in it.
func (t *term) awaited(start client.Offsets, held []state.RecordPosition) client.Offsets {
	awaited := start.Clone()
	for _, c := range t.inherited {
		resume := c.Resume(held)
		for topic := range resume {
			for i, offset := range awaited[topic] {
				awaited[topic][i] = min(offset, resume.Offset(topic, int32(i)))
			}
		}
	}
	return awaited
}
