package eventstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/apierr"
	"github.com/stela-db/stela/server/rpc"
	"github.com/stela-db/stela/server/streams"
)

const (
	// MaxAppendEvents bounds the events of one append.
	MaxAppendEvents = 1000
	// maxAppendBytes bounds the batch of one append, so that it fits into a message between nodes,
	// both when it is forwarded and when it is read.
	maxAppendBytes = rpc.MaxBytes - 64<<10
)

// An Event is one event to append.
type Event struct {
	// ID makes a retry recognizable. It has at most streams.MaxEventIDBytes and is stored as the
	// header ce_id.
	ID string
	// Headers are stored unchanged after ce_id, which they must not repeat.
	Headers []record.Header
	Value   []byte
	Time    time.Time // zero means now
}

// An AppendRequest appends events to one stream, all or none.
type AppendRequest struct {
	Topic    string
	Key      []byte
	Expected streams.Expected
	Events   []Event
}

// An AppendResult says where the events are stored.
type AppendResult struct {
	FirstVersion, LastVersion int64
	Partition                 int32
	FirstOffset               record.Offset
	// Duplicate means that events with the same ids were stored before. The numbers are theirs.
	Duplicate bool
}

// Append appends events to a stream. If the stream does not have the expected version, the error is
// a *streams.ConflictError. After apierr.ErrTimedOut, a retry with the same event ids is safe.
func (s *Store) Append(ctx context.Context, request *AppendRequest) (AppendResult, error) {
	if err := request.validate(); err != nil {
		return AppendResult{}, err
	}
	p, err := s.locate(request.Topic, request.Key)
	if err != nil {
		return AppendResult{}, err
	}
	builder := request.buildBatch(s.config.Now())
	if limit := min(p.MaxBatchBytes(), maxAppendBytes); builder.Bytes() > limit {
		return AppendResult{}, fmt.Errorf("events of %d bytes, limit %d: %w", builder.Bytes(), limit, apierr.ErrMessageTooLarge)
	}
	f, err := s.encode(builder)
	if err != nil {
		return AppendResult{}, err
	}
	defer f.Release()
	return s.appendOnLeader(ctx, p, f, request.Expected, request.hasIDs())
}

// appendOnLeader appends a batch of one stream on the node that leads its partition. After a lost
// connection it retries only if all events have ids, by which the leader recognizes them.
func (s *Store) appendOnLeader(ctx context.Context, p Partition, f *frame.Frame, expected streams.Expected, hasIDs bool) (AppendResult, error) {
	var result AppendResult
	err := rpc.CallLeader(ctx, p, hasIDs, func(node int32) (err error) {
		if node == s.config.Node {
			result, err = s.appendLocal(ctx, p, f, expected)
		} else {
			result, err = s.forwardAppend(ctx, node, p, f.Bytes(), expected)
		}
		return err
	})
	return result, err
}

// appendLocal appends to a partition that this node leads. To a conflict it adds the events that the
// writer has not seen, which saves the writer a read.
func (s *Store) appendLocal(ctx context.Context, p Partition, f *frame.Frame, expected streams.Expected) (AppendResult, error) {
	result, err := p.Append(ctx, f, expected)
	conflict, ok := errors.AsType[*streams.ConflictError](err)
	if !ok || conflict.Expected < streams.ExpectNone {
		return result, err
	}
	enriched := *conflict
	slice, err := s.readLocal(ctx, p, &ReadRequest{
		Key: s.keyOf(f.Bytes()), From: int64(conflict.Expected) + 1, Limit: streams.MaxUnseen, MinVersion: -1,
	})
	if err == nil {
		enriched.Unseen = slice.Events
		enriched.Actual = max(enriched.Actual, slice.LastVersion)
	}
	return AppendResult{}, &enriched
}

// keyOf returns the key of the stream that a valid batch belongs to.
func (s *Store) keyOf(batch record.Batch) []byte {
	for r, err := range s.config.Records(batch) {
		if err == nil && r.Key != nil {
			return bytes.Clone(r.Key)
		}
	}
	return nil
}

func (r *AppendRequest) validate() error {
	switch {
	case len(r.Events) == 0 || len(r.Events) > MaxAppendEvents:
		return fmt.Errorf("%d events, wanted 1 to %d: %w", len(r.Events), MaxAppendEvents, apierr.ErrInvalidRequest)
	case len(r.Key) == 0 || len(r.Key) > streams.MaxKeyBytes:
		return fmt.Errorf("key of %d bytes, wanted 1 to %d: %w", len(r.Key), streams.MaxKeyBytes, apierr.ErrInvalidRequest)
	case !r.Expected.Valid():
		return fmt.Errorf("expected version %d: %w", int64(r.Expected), apierr.ErrInvalidRequest)
	}
	for i := range r.Events {
		if n := len(r.Events[i].ID); n > streams.MaxEventIDBytes {
			return fmt.Errorf("event %d has an id of %d bytes, limit %d: %w", i, n, streams.MaxEventIDBytes, apierr.ErrInvalidRequest)
		}
	}
	return nil
}

// buildBatch makes records of the events, with the ids as their first header.
func (r *AppendRequest) buildBatch(now time.Time) *record.Builder {
	builder := record.NewBuilder()
	var headers []record.Header
	for i := range r.Events {
		event := &r.Events[i]
		headers = headers[:0]
		if event.ID != "" {
			headers = append(headers, record.Header{Key: []byte(streams.HeaderEventID), Value: []byte(event.ID)})
		}
		at := event.Time
		if at.IsZero() {
			at = now
		}
		builder.Add(at.UnixMilli(), r.Key, event.Value, append(headers, event.Headers...))
	}
	return builder
}

// hasIDs reports whether all events have ids, so that a repetition of the append is recognized.
func (r *AppendRequest) hasIDs() bool {
	for i := range r.Events {
		if r.Events[i].ID == "" {
			return false
		}
	}
	return true
}
