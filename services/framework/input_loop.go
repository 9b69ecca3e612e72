package framework

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/internal/routing"
)

// readInputs reads the inputs of a term until ctx ends. It reads all their partitions, because any
// input may concern an owned stream.
func (s *session) readInputs(ctx context.Context, t *term) error {
	if len(s.definition.Inputs) == 0 {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	reader, err := s.reader(ctx, t.inputs.checkpoints())
	if err != nil {
		return err
	}
	defer reader.Close()
	route, buffer := s.newRouter(), []routedInput(nil)
	return s.poll(ctx, reader, inputPoll, func(records []client.Record) error {
		buffer = slices.Grow(buffer, len(records))
		inputs := buffer[:len(records)]
		defer clear(inputs)
		for i := range records {
			if r := &records[i]; !r.Marker && !s.core.ignores(r) {
				if inputs[i] = s.core.propose(r, t.topicIDs[r.Topic]); !t.needs("", &inputs[i].Input) {
					inputs[i].route = routing.Input{}
				}
			}
		}
		err := route(ctx, inputs)
		for i := 0; i < len(records) && err == nil; i++ {
			err = s.enqueueInput(ctx, t, &records[i], &inputs[i])
		}
		return err
	})
}

// enqueueInput queues one input record for its streams. It blocks while too many inputs are in progress.
func (s *session) enqueueInput(ctx context.Context, t *term, r *client.Record, in *routedInput) error {
	t.inputs.start(r.Topic, r.Partition, r.Offset, r.Time)
	streams, err := s.admit(ctx, t, r, in)
	if len(streams) == 0 {
		if err == nil {
			t.inputs.end(r.Topic, r.Partition, r.Offset)
		}
		return err
	}
	var decided atomic.Int64
	for _, stream := range streams {
		select {
		case s.slots <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		s.queues.enqueue(stream, task{input: in.Input, callback: func(_ Result, err error) {
			<-s.slots
			// An input without a decision is read again after a restart.
			if (err == nil || errors.Is(err, errRejected)) && decided.Add(1) == int64(len(streams)) {
				s.counts.decided.Add(1)
				t.inputs.end(r.Topic, r.Partition, r.Offset)
			}
		}})
	}
	return nil
}

// admit returns the streams that have to decide on a record now. It parks a record that has to wait.
func (s *session) admit(ctx context.Context, t *term, r *client.Record, in *routedInput) ([]string, error) {
	if in.record == nil {
		if r.Marker || s.core.ignores(r) {
			return nil, nil
		}
		*in = s.core.propose(r, t.topicIDs[r.Topic]) // It has no reaction, but may wait behind one that was just parked.
	}
	if err := errors.Join(s.core.countForeignInput(r, in.StoredEvent), s.forgetErased(ctx, t, r)); err != nil {
		return nil, err
	}
	isNeeded := len(in.route.Streams) == 0 && t.needs("", &in.Input)
	streams := slices.DeleteFunc(slices.Clone(in.route.Streams), func(stream string) bool { return !t.needs(stream, &in.Input) })
	if len(streams) == 0 && !isNeeded || s.isDroppedInput(r) || t.moved.has(s.core, &in.Input) {
		return nil, nil
	}
	parked, err := s.core.parkInput(s.definition.inputStream(r), r, in.reason, in.parkedStreams()...)
	if parked {
		s.logger.Log(ctx, logLevel(in.reason), "input parked", "topic", r.Topic, "partition", r.Partition, "offset", r.Offset, "key", string(r.Key), "reason", in.reason)
	}
	if parked || err != nil {
		return nil, err
	}
	return streams, nil
}

// submit queues an input for its stream and waits for the result.
func (s *session) submit(ctx context.Context, stream string, in event.StoredEvent) (Result, error) {
	type outcome struct {
		result Result
		err    error
	}
	if in.ID == "" {
		// Otherwise the events of all such commands would have the same id, and the log could take
		// one for a repetition of another.
		in.ID = uuid.NewString()
	}
	finished := make(chan outcome, 1)
	s.queues.enqueue(stream, task{
		input:    Input{StoredEvent: in},
		callback: func(result Result, err error) { finished <- outcome{result, err} },
	})
	select {
	case o := <-finished:
		return o.result, o.err
	case <-ctx.Done():
		return Result{}, context.Cause(ctx)
	}
}

// submitInitial submits the commands of Config.First.
func (s *session) submitInitial(ctx context.Context) error {
	for _, in := range s.initialCommands {
		result, err := s.submit(ctx, s.definition.Stream(in), in)
		if result.Refusal != "" {
			s.logger.Warn("start command rejected", "service", s.definition.Name, "type", in.Type, "reason", result.Refusal)
		}
		if errors.Is(err, ErrParked) || errors.Is(err, errUndecidable) || errors.Is(err, errRejected) { // the next start submits it again
			s.logger.Warn("start command skipped", "service", s.definition.Name, "type", in.Type, "error", err)
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}
