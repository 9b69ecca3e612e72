package framework

import (
	"context"
	"slices"
	"sync"

	"github.com/stela-db/stela/client"
)

// A foldPosition is the offsets up to which a session has folded. Goroutines can wait for it to advance.
type foldPosition struct {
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

func newPosition(offsets client.Offsets) *foldPosition {
	return &foldPosition{offsets: offsets.Clone(), changed: make(chan struct{})}
}

// advance moves the offsets past records that were folded.
func (p *foldPosition) advance(records []client.Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for run := range partitionRuns(records) {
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

func (p *foldPosition) current() (client.Offsets, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.offsets.Clone(), p.changed
}

// wait returns when done does. It calls done again whenever the offsets have advanced.
func (p *foldPosition) wait(ctx context.Context, isDone func(client.Offsets) (bool, error)) error {
	for {
		offsets, changed := p.current()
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

// awaitOffsets waits until everything below target is folded.
func (p *foldPosition) awaitOffsets(ctx context.Context, target client.Offsets) error {
	return p.wait(ctx, func(offsets client.Offsets) (bool, error) { return offsets.Includes(target), nil })
}

// awaitOffset waits until everything below next is folded in one partition.
func (p *foldPosition) awaitOffset(ctx context.Context, topic string, partition int32, next int64) error {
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
