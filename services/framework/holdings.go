package framework

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/placement"
)

const (
	// holdingsPoll is the time between two looks at copies that are loading or leaving.
	holdingsPoll = 20 * time.Millisecond
	// maxWarmLag is the age of the end offsets that a copy must reach to be warm.
	maxWarmLag = 2 * time.Second
)

// holdings carry out what the Holder of a divided entity asks for: they fold, warm up and delete partitions.
type holdings struct {
	*env
	topics *topicView
	folder *folder

	wake     wakeup      // of run
	changed  wakeup      // tells the group's member that run has seen a new share or a new warm copy
	deleting atomic.Bool // at most one goroutine does
}

// run folds the stored partitions until ctx ends.
func (h *holdings) run(ctx context.Context) error {
	var folding []int32
	var end client.Offsets // that the loading copies have to reach
	var endTime time.Time
	stop := func() {}
	defer func() { stop() }()
	for holder := h.holder.Load(); ; {
		copies := holder.Copies()
		if !slices.Equal(copies.Stored, folding) {
			stop()
			folding, stop = copies.Stored, h.startFold(ctx, copies.Stored)
			endTime = time.Time{}
			h.folder.folded.Advance(nil) // A wait for a partition that has gone is over.
		}
		// The fold has just been stopped for these, and only their deletion makes them wanted again.
		if len(copies.Obsolete) > 0 && h.deleting.CompareAndSwap(false, true) {
			obsolete := slices.DeleteFunc(holder.Copies().Obsolete, func(p int32) bool { return slices.Contains(folding, p) })
			h.background.start(func() { h.remove(ctx, obsolete) })
		}
		if len(copies.Loading) > 0 && time.Since(endTime) > maxWarmLag {
			var err error
			if end, err = h.topics.awaitEndOffsets(ctx, h.definition.foldedTopics(), nil); err != nil {
				return err
			}
			endTime = time.Now()
		}
		h.warmUp(copies.Loading, end)
		var poll <-chan time.Time
		if len(copies.Stored) > len(copies.Warm) {
			poll = time.After(holdingsPoll)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-h.wake:
		case <-poll:
		}
	}
}

func (h *holdings) warmUp(loading []int32, end client.Offsets) {
	folded, _ := h.folder.folded.Current()
	for _, p := range loading {
		if topic := h.definition.Topic; folded.Offset(topic, p) >= end.Offset(topic, p) {
			h.holder.Load().CaughtUp(p)
			h.changed.raise()
		}
	}
}

// startFold folds some partitions until the returned function is called.
func (h *holdings) startFold(ctx context.Context, partitions []int32) (stop func()) {
	folded, _ := h.folder.folded.Current()
	from := h.except(folded, partitions, unfetched)
	ctx, cancel := context.WithCancel(ctx)
	var wait sync.WaitGroup
	wait.Go(func() {
		if err := h.folder.run(ctx, from); ctx.Err() == nil {
			h.fail(err)
		}
	})
	return func() { cancel(); wait.Wait() }
}

// remove deletes copies that are no longer folded.
func (h *holdings) remove(ctx context.Context, obsolete []int32) {
	holder, topic := h.holder.Load(), h.definition.Topic
	folded, _ := h.folder.folded.Current()
	hasRows := slices.ContainsFunc(obsolete, func(p int32) bool { return folded.Offset(topic, p) > 0 })
	if hasRows {
		h.logger.Info("deleting partitions that other instances hold", "service", h.definition.Name, "partitions", obsolete)
		if err := h.core.RemovePartitions(ctx, obsolete, holder.Partitions()); err != nil {
			h.fail(err)
			return
		}
	}
	for _, p := range obsolete {
		h.folder.folded.Reset(topic, p)
		holder.Deleted(p)
	}
	if h.wake.raise(); hasRows {
		if err := h.core.database.Compact(ctx); err != nil {
			h.fail(err)
		}
	}
	h.deleting.Store(false)
	h.wake.raise()
	h.changed.raise()
}

// describe says what is under way, for the status.
func (h *holdings) describe(copies *placement.Copies) string {
	switch {
	case len(copies.Loading) > 0:
		return fmt.Sprintf("loading partitions %v", copies.Loading)
	case len(copies.Obsolete) > 0 || h.deleting.Load():
		return "deleting partitions that other instances hold"
	}
	return ""
}

// except returns offsets of a divided entity's topic with a value in place of all but some partitions.
func (e *env) except(offsets client.Offsets, kept []int32, value int64) client.Offsets {
	topic, result := e.definition.Topic, slices.Repeat([]int64{value}, int(e.holder.Load().Partitions()))
	for _, p := range kept {
		result[p] = offsets.Offset(topic, p)
	}
	return client.Offsets{topic: result}
}

// excuse prepares folded offsets for a comparison with the log's end. A partition whose rows are not used is never behind.
func (e *env) excuse(folded client.Offsets) client.Offsets {
	if holder := e.holder.Load(); holder != nil {
		return e.except(folded, holder.Copies().Current, math.MaxInt64)
	}
	return folded
}

// excuseAbsent is like excuse, but a partition that is loading counts as behind.
func (e *env) excuseAbsent(folded client.Offsets) client.Offsets {
	if holder := e.holder.Load(); holder != nil {
		return e.except(folded, holder.Copies().Stored, math.MaxInt64)
	}
	return folded
}

// isWarm reports whether the database has a recent state of a stream. While a partition loads, it has calls and timers of long ago.
func (e *env) isWarm(stream string) bool {
	holder := e.holder.Load()
	return holder == nil || holder.IsWarm(client.PartitionOf(stream, holder.Partitions()))
}
