package framework

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/framework/internal/routing"
)

// An inputLoop passes inputs to the queues of their streams, both new ones and parked ones.
type inputLoop struct {
	*env
	topics *topicView
	shared *sharedLog
	routes *inputRouter
	owner  *ownership
	queues *streamQueues
	held   func() int // the number of tasks that wait for timers

	slots     chan struct{} // one per open input
	releasing chan struct{} // has an element while parked inputs are released

	eventStores map[string]bool // what is known of the input topics; used by run's goroutine only
}

// run reads the inputs of a term until ctx ends. Any input may concern an owned stream, unless its topic is aligned.
func (l *inputLoop) run(ctx context.Context, t *term) error {
	if len(l.topics.inputs()) == 0 {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	if l.isShared(t) {
		return l.readShare(ctx, t)
	}
	return l.read(ctx, t, t.inputs.Checkpoints())
}

// readUntil reads some partitions of a term's inputs until ctx ends, or returns errEnough.
func (l *inputLoop) readUntil(ctx context.Context, t *term, from client.Offsets, isEnough func() bool) error {
	route, buffer, choosers := l.routes.newRouter(), []routedInput(nil), map[routing.Rule]routing.Chooser{}
	return l.topics.poll(ctx, from, inputPoll, func(records []client.Record) error {
		rules, err := l.fixedRules(ctx, t)
		if err != nil {
			return err
		}
		buffer = slices.Grow(buffer, len(records))
		inputs := buffer[:len(records)]
		defer clear(inputs)
		for i := range records {
			r := &records[i]
			if inputs[i].isOthers = l.isOthers(t, r, rules, choosers); !inputs[i].isOthers && !r.Marker && !l.core.ignores(r) {
				if inputs[i] = l.core.propose(r, t.topicIDs[r.Topic]); !t.needs("", &inputs[i].Input) {
					inputs[i].route = routing.Input{}
				}
			}
		}
		err = route(ctx, inputs)
		for i := 0; i < len(records) && err == nil; i++ {
			err = l.enqueueInput(ctx, t, &records[i], &inputs[i])
		}
		if err != nil {
			return err
		}
		if t.inputs.Queue(records); isEnough() {
			return errEnough
		}
		return nil
	})
}

// enqueueInput queues one input record for its streams. It blocks while too many inputs are in progress.
func (l *inputLoop) enqueueInput(ctx context.Context, t *term, r *client.Record, in *routedInput) error {
	t.inputs.Start(r.Topic, r.Partition, r.Offset, r.Time)
	streams, err := l.admit(ctx, t, r, in)
	if len(streams) == 0 {
		if err == nil {
			err = l.finish(ctx, t, r)
		}
		return err
	}
	var decided atomic.Int64
	at := positionOf(r)
	for _, stream := range streams {
		select {
		case l.slots <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		hasSlot := true
		release := func() {
			if hasSlot {
				hasSlot = false
				<-l.slots
			}
		}
		l.queues.enqueue(stream, task{input: in.Input, onHold: release, callback: func(_ Result, err error) {
			release()
			// An input without a decision is read again after a restart.
			if (err == nil || errors.Is(err, errRejected)) && decided.Add(1) == int64(len(streams)) {
				l.counts.decided.Add(1)
				t.inputs.End(at.Topic, at.Partition, at.Offset)
			}
		}})
	}
	return nil
}

// admit returns the streams that have to decide on a record now. It parks a record that has to wait.
func (l *inputLoop) admit(ctx context.Context, t *term, r *client.Record, in *routedInput) ([]string, error) {
	if in.record == nil {
		if in.isOthers || r.Marker || l.core.ignores(r) {
			return nil, nil
		}
		*in = l.core.propose(r, t.topicIDs[r.Topic]) // It has no reaction, but may wait behind one that was just parked.
	}
	if err := l.core.countForeignInput(r, in.StoredEvent); err != nil {
		return nil, err
	}
	isNeeded := len(in.route.Streams) == 0 && t.needs("", &in.Input)
	streams := slices.DeleteFunc(slices.Clone(in.route.Streams), func(stream string) bool { return !t.needs(stream, &in.Input) })
	if len(streams) == 0 && !isNeeded || l.shared.isDroppedInput(r) || t.moved.has(l.core, &in.Input) {
		return nil, nil
	}
	parked, err := l.core.parkInput(l.definition.inputQueue(r), r, in.reason, in.parkedStreams()...)
	if parked {
		l.logger.Log(ctx, logLevel(in.reason), "input parked", "topic", r.Topic, "partition", r.Partition, "offset", r.Offset, "key", string(r.Key), "reason", in.reason)
	}
	if parked || err != nil {
		return nil, err
	}
	return streams, nil
}

// awaitInputs waits until a term has decided on or parked every input that the log has now, and returns it.
func (l *inputLoop) awaitInputs(ctx context.Context) (*term, error) {
	if len(l.topics.inputs()) == 0 {
		return l.owner.term.Load(), nil
	}
	end, err := l.topics.awaitEndOffsets(ctx, l.topics.inputs(), nil)
	for started := time.Now(); err == nil; err = context.Cause(ctx) {
		if t := l.owner.term.Load(); t.topicIDs != nil && t.processed().Includes(end) {
			return t, nil
		}
		if time.Since(started) > 2*maxLag {
			l.notices.reportStall("parked inputs wait for the inputs up to " + end.String() + ", which a backlog or an open transaction holds up")
		}
		_ = sleep.For(ctx, inputsPoll)
	}
	return nil, err
}
