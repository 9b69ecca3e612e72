package framework

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/inputs"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// A release is one attempt to decide on the parked inputs.
type release struct {
	*inputLoop

	// caughtUp has read all inputs and erasures that came before the release.
	caughtUp *term
	// retained has the first offsets that the log still has.
	retained client.Offsets
	// changedQueue says that an input has moved from one stream to another.
	changedQueue atomic.Bool

	mu     sync.Mutex // guards router
	router func(context.Context, []routedInput) error
}

// route lets the queues take turns, because their appends to one block of routes would conflict.
func (r *release) route(ctx context.Context, inputs []routedInput) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.router(ctx, inputs)
}

// releaseParked decides on the parked inputs that can be decided on now, in the order of each stream. It ends with ctx.
func (l *inputLoop) releaseParked(ctx context.Context) {
	if l.core.lot.Inputs() == 0 {
		return
	}
	select {
	case l.releasing <- struct{}{}:
		defer func() { <-l.releasing }()
	case <-ctx.Done():
		return
	}
	r := release{inputLoop: l}
	var err error
	if r.caughtUp, err = l.awaitInputs(ctx); err == nil {
		r.retained, err = l.topics.awaitStartOffsets(ctx, l.topics.inputs())
	}
	if err == nil {
		r.router = l.routes.newRouter() // The routes are open once there is a term.
		// The inputs first move from the queues of their keys to those of their streams, which sort them.
		r.runQueues(ctx, false)
		r.runQueues(ctx, true)
		if r.changedQueue.Load() {
			r.runQueues(ctx, true)
		}
	}
}

// runQueues releases either the queues of the service's own streams or all others.
func (r *release) runQueues(ctx context.Context, own bool) {
	tx := r.core.Database().Begin()
	defer tx.Discard()
	slots := make(chan struct{}, inputs.MaxActiveStreams)
	var wait sync.WaitGroup
	defer wait.Wait()
	for queue := range tx.ParkedStreams(state.ParkedInputs) {
		if own != (queue.Topic == r.definition.Topic) {
			continue
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		wait.Go(func() {
			defer func() { <-slots }()
			if err := r.runQueue(ctx, queue); err != nil && ctx.Err() == nil {
				r.fail(err)
			}
		})
	}
}

func (r *release) runQueue(ctx context.Context, queue state.Stream) error {
	for {
		page, err := r.core.lot.FirstInputs(queue)
		if err != nil || len(page) == 0 {
			return err
		}
		for i := range page {
			if done, err := r.decideParked(ctx, queue, &page[i]); !done || err != nil {
				return err
			}
		}
	}
}

// decideParked decides on one parked input, and reports whether it has left its queue.
func (r *release) decideParked(ctx context.Context, queue state.Stream, p *state.Parked) (done bool, err error) {
	record, err := r.topics.parkedRecord(ctx, p)
	if err != nil {
		return false, errors.Join(ctx.Err(), r.core.lot.SetReason(queue, *p, err.Error()))
	}
	topicID := p.TopicID
	if topicID != r.caughtUp.topicIDs[p.Topic] || progress.IsBelow(p.RecordPosition, r.retained) {
		topicID = "" // This may be the only copy, so no other instance can be left to decide on it.
	}
	in, reason := r.core.readInput(&record, topicID)
	if reason != "" {
		return false, r.core.lot.SetReason(queue, *p, reason)
	}
	streams, known := r.core.lot.StreamsOf(queue, p)
	if _, skipped := in.Data.(unread); skipped || isRemoval(&in.StoredEvent) || r.core.tags[in.reaction()] == "" || r.caughtUp.moved.has(r.core, &in) {
		streams = nil
	} else if !known {
		proposed := []routedInput{r.core.propose(&record, cmp.Or(p.TopicID, r.caughtUp.topicIDs[p.Topic]))}
		if err := r.route(ctx, proposed); err != nil || proposed[0].reason != "" {
			return false, cmp.Or(err, r.core.lot.SetReason(queue, *p, proposed[0].reason))
		}
		streams = proposed[0].route.Streams
	}
	switch {
	case queue.Topic != r.definition.Topic:
		return true, r.core.lot.Move(queue, *p, streams)
	case !known && topicID == "" && len(r.caughtUp.owned) == 0:
		return false, nil // Only an owner has looked for its earlier effects.
	case !known && p.Topic != queue.Topic && !slices.Contains(streams, queue.Key):
		// It was parked without a route, and the other instances give it another stream.
		r.changedQueue.Store(true)
		return true, r.core.lot.Move(queue, *p, streams)
	case !slices.Contains(streams, queue.Key):
		in.partition = "" // An input of the own topic waits under its key, out of the order of its stream.
	case topicID != "" && !r.caughtUp.owns(queue.Key):
		return r.owner.handOver(r.caughtUp, queue, p.RecordPosition)
	case topicID != "" && !r.caughtUp.inherited.Need(client.PartitionOf(queue.Key, r.caughtUp.partitions), in.reaction(), p.RecordPosition):
		streams = nil // Another owner has decided on its own copy.
	}
	if p.Topic != queue.Topic && len(streams) > 1 { // Each of the other streams has its own copy.
		in.shareAmong(streams)
		streams = []string{queue.Key}
	}
	if !slices.Equal(streams, r.core.Streams(&in)) {
		in.shareAmong(streams)
	}
	for _, stream := range streams {
		finished := make(chan error, 1)
		r.queues.enqueue(stream, task{input: in, wasParked: true, callback: func(_ Result, err error) { finished <- err }})
		select {
		case err = <-finished:
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
		switch {
		case errors.Is(err, errUndecidable):
			return false, r.core.lot.SetReason(queue, *p, err.Error())
		case errors.Is(err, ErrParked), errors.Is(err, ErrNotReady):
			return false, r.core.lot.SetReason(queue, *p, "")
		case err != nil && !errors.Is(err, errRejected):
			return false, err
		}
	}
	return true, r.core.lot.Release(queue, p)
}
