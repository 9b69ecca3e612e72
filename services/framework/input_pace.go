package framework

import (
	"cmp"
	"context"
	"errors"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/framework/internal/progress"
)

// An input that waits for a timer must not block the reader, because the timer waits for the earlier inputs of other
// partitions. After an outage, one partition may be far ahead of another in time, so such inputs could fill the memory.
// The loop then reads only the partition that is furthest behind.

const (
	// maxHeldInputs may wait for timers before the loop changes to single partitions. It changes back at half as many.
	maxHeldInputs = 16 * maxOpenInputs
	// paceRecords are read from one partition before the loop chooses again.
	paceRecords = 2 * maxOpenInputs
)

// errEnough ends a reader that has done its part.
var errEnough = errors.New("the reader has read enough")

// isCrowded reports whether so many inputs wait for timers that the loop may be reading single partitions.
func (l *inputLoop) isCrowded() bool { return l.held() >= maxHeldInputs/2 }

// read reads some partitions of a term's inputs until ctx ends.
func (l *inputLoop) read(ctx context.Context, t *term, from client.Offsets) error {
	for {
		err := l.readUntil(ctx, t, from, func() bool { return l.held() >= maxHeldInputs })
		for errors.Is(err, errEnough) && l.isCrowded() {
			err = l.readSlowest(ctx, t, from)
		}
		if !errors.Is(err, errEnough) {
			return err
		}
		from = progress.Combine(from, t.inputs.Queued(), func(first, next int64) int64 {
			if first == unfetched {
				return unfetched
			}
			return next
		})
	}
}

// readSlowest reads some records of the fetched partition that has the oldest unread ones, and returns errEnough.
func (l *inputLoop) readSlowest(ctx context.Context, t *term, fetched client.Offsets) error {
	end, err := l.topics.awaitEndOffsets(ctx, l.topics.inputs(), nil)
	if err != nil {
		return err
	}
	slowest, found := t.inputs.Slowest(progress.Combine(fetched, end, func(first, end int64) int64 {
		if first == unfetched {
			return 0
		}
		return end
	}))
	if !found {
		_ = sleep.For(ctx, inputsPoll)
		return cmp.Or(context.Cause(ctx), errEnough)
	}
	topic, partition := slowest.Topic, slowest.Partition
	from := progress.Combine(fetched, nil, func(_, _ int64) int64 { return unfetched })
	from.Set(topic, partition, slowest.Next)
	until := min(slowest.Next+paceRecords, end.Offset(topic, partition))
	return l.readUntil(ctx, t, from, func() bool { return t.inputs.Queued().Offset(topic, partition) >= until })
}
