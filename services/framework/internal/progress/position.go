package progress

import (
	"context"
	"slices"
	"sync"

	"github.com/stela-db/stela/client"
)

// A Position is the offsets up to which a session has folded. Goroutines can wait for it to advance.
type Position struct {
	mu      sync.Mutex // guards all below
	offsets client.Offsets
	changed chan struct{} // closed and replaced when offsets advance
	waiters []offsetWaiter
}

// An offsetWaiter is woken only when its offset is reached, since hundreds may wait at once.
type offsetWaiter struct {
	topic     string
	partition int32
	next      int64
	reached   chan struct{}
}

// NewPosition returns a position at the given offsets.
func NewPosition(offsets client.Offsets) *Position {
	return &Position{offsets: offsets.Clone(), changed: make(chan struct{})}
}

// Advance moves the offsets past records that were folded.
func (p *Position) Advance(records []client.Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for run := range PartitionRuns(records) {
		r := &run[len(run)-1]
		p.offsets.Set(r.Topic, r.Partition, max(r.Offset+1, p.offsets.Offset(r.Topic, r.Partition)))
	}
	p.waiters = slices.DeleteFunc(p.waiters, func(w offsetWaiter) bool {
		reached := p.offsets.Offset(w.topic, w.partition) >= w.next
		if reached {
			close(w.reached)
		}
		return reached
	})
	close(p.changed)
	p.changed = make(chan struct{})
}

// Current returns the offsets, and a channel that the next Advance closes.
func (p *Position) Current() (client.Offsets, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.offsets.Clone(), p.changed
}

// Wait returns when done does. It calls done again whenever the offsets have advanced.
func (p *Position) Wait(ctx context.Context, isDone func(client.Offsets) (bool, error)) error {
	for {
		offsets, changed := p.Current()
		if done, err := isDone(offsets); done || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-changed:
		}
	}
}

// AwaitOffsets waits until everything below target is folded.
func (p *Position) AwaitOffsets(ctx context.Context, target client.Offsets) error {
	return p.Wait(ctx, func(offsets client.Offsets) (bool, error) { return offsets.Includes(target), nil })
}

// AwaitOffset waits until everything below next is folded in one partition.
func (p *Position) AwaitOffset(ctx context.Context, topic string, partition int32, next int64) error {
	p.mu.Lock()
	if p.offsets.Offset(topic, partition) >= next {
		p.mu.Unlock()
		return nil
	}
	reached := make(chan struct{})
	p.waiters = append(p.waiters, offsetWaiter{topic, partition, next, reached})
	p.mu.Unlock()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-reached:
		return nil
	}
}

// Reset moves a partition back to its start. No call of AwaitOffset may wait for it.
func (p *Position) Reset(topic string, partition int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.offsets.Set(topic, partition, 0)
}

// AdvanceTo is Advance for the records below some offsets.
func (p *Position) AdvanceTo(offsets client.Offsets) {
	var last []client.Record
	for topic := range offsets {
		for partition, next := range offsets[topic] {
			last = append(last, client.Record{Topic: topic, Partition: int32(partition), Offset: next - 1})
		}
	}
	p.Advance(last)
}
