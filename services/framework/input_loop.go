package framework

import (
	"context"
	"errors"

	"github.com/google/uuid"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// readInputs reads the inputs of a term until ctx ends. It reads all their partitions, because any
// input may concern an owned stream.
func (s *session) readInputs(ctx context.Context, t *term) error {
	if len(s.definition.Inputs) == 0 {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	reader, err := s.reader(t.inputs.checkpoints())
	if err != nil {
		return err
	}
	defer reader.Close()
	return s.poll(ctx, reader, inputPoll, func(records []client.Record) error {
		for i := range records {
			if err := s.enqueueInput(ctx, t, &records[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

// enqueueInput queues one input record for its stream. It blocks while too many inputs are in progress.
func (s *session) enqueueInput(ctx context.Context, t *term, r *client.Record) error {
	t.inputs.start(r.Topic, r.Partition, r.Offset, r.Time)
	if r.Marker || s.core.ignores(r) {
		t.inputs.end(r.Topic, r.Partition, r.Offset)
		return nil
	}
	in, err := s.core.decode(r)
	reason := parkReason(&in, err)
	if err := s.core.countForeignInput(r, in); err != nil {
		return err
	}
	stream := ""
	if reason == "" {
		stream = s.definition.streamFor(in)
	}
	if !t.needs(stream, positionOf(r)) || s.isDroppedInput(r) {
		t.inputs.end(r.Topic, r.Partition, r.Offset)
		return nil
	}
	parked, err := s.core.parkInput(s.definition.inputStream(r), r, reason)
	if err != nil {
		return err
	}
	if parked {
		s.logger.Log(ctx, logLevel(reason), "input parked", "topic", r.Topic, "partition", r.Partition, "offset", r.Offset, "key", string(r.Key), "reason", reason)
		t.inputs.end(r.Topic, r.Partition, r.Offset)
		return nil
	}
	if stream == "" {
		t.inputs.end(r.Topic, r.Partition, r.Offset)
		return nil
	}
	select {
	case s.slots <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	s.queues.enqueue(stream, task{input: Input{StoredEvent: in}, record: r, callback: func(_ Result, err error) {
		<-s.slots
		// An input without a decision is read again after a restart.
		if err == nil || errors.Is(err, errRejected) {
			s.counts.decided.Add(1)
			t.inputs.end(r.Topic, r.Partition, r.Offset)
		}
	}})
	return nil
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
