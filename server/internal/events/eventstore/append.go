package eventstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/patience"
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
	// Key names the stream in an AtomicRequest, and is nil otherwise.
	Key []byte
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
	// WholeStream looks for the events' ids in the whole stream, which takes longer.
	WholeStream bool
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
// a *streams.ConflictError, and if another event has one of the ids, a *streams.ReusedIDError.
// After apierr.ErrTimedOut, a retry with the same event ids is safe.
func (s *Store) Append(ctx context.Context, request *AppendRequest) (AppendResult, error) {
	if err := cmp.Or(validateEvents(request.Events), validateStream(request.Key, request.Expected)); err != nil {
		return AppendResult{}, err
	}
	p, err := s.locate(request.Topic, request.Key)
	if err != nil {
		return AppendResult{}, err
	}
	f, err := s.encodeEvents(p, request.Key, request.Events)
	if err != nil {
		return AppendResult{}, err
	}
	defer f.Release()
	var result AppendResult
	// After a lost connection, the leader recognizes the events only if they all have ids.
	err = rpc.CallLeader(ctx, p, hasIDs(request.Events), func(node int32) (err error) {
		if !request.WholeStream {
			result, err = s.appendOnNode(ctx, node, p, f, request.Expected)
			return err
		}
		given := []streams.Expectation{{Key: request.Key, Version: request.Expected}}
		return s.withWholeStreams(ctx, p, f.Bytes(), given, func(expected []streams.Expectation) (err error) {
			result, err = s.appendOnNode(ctx, node, p, f, expected[len(expected)-1].Version)
			return err
		})
	})
	return result, err
}

// appendOnNode appends a batch of one stream on the node that leads its partition.
func (s *Store) appendOnNode(ctx context.Context, node int32, p Partition, f *frame.Frame, expected streams.Expected) (AppendResult, error) {
	if node == s.config.Node {
		return s.appendLocal(ctx, p, f, expected)
	}
	return s.forwardAppend(ctx, node, p, f.Bytes(), expected)
}

// appendLocal appends to a partition that this node leads.
func (s *Store) appendLocal(ctx context.Context, p Partition, f *frame.Frame, expected streams.Expected) (AppendResult, error) {
	result, err := p.Append(ctx, f, expected)
	if conflict, ok := errors.AsType[*streams.ConflictError](err); ok && conflict.Expected >= streams.ExpectNone {
		err = s.withUnseen(ctx, p, s.keyOf(f.Bytes()), *conflict)
	}
	return result, err
}

// withUnseen adds the events that the writer has not seen to a conflict, which saves it a read. It does
// not wait for cold ones, and leaves out huge ones.
func (s *Store) withUnseen(ctx context.Context, p Partition, key []byte, conflict streams.ConflictError) error {
	from := int64(conflict.Expected) + 1
	request := &ReadRequest{Key: key, From: from, Limit: streams.MaxUnseen, MinVersion: -1, Reserve: s.checkForwardable}
	slice, err := s.readLocal(patience.None(ctx), p, request)
	if err == nil && slice.Start <= from { // Writers rely on the events following their version.
		conflict.Unseen = slice.Events
		conflict.Actual = max(conflict.Actual, slice.LastVersion)
	}
	return &conflict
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

func validateStream(key []byte, expected streams.Expected) error {
	switch {
	case len(key) == 0 || len(key) > streams.MaxKeyBytes:
		return fmt.Errorf("key of %d bytes, wanted 1 to %d: %w", len(key), streams.MaxKeyBytes, apierr.ErrInvalidRequest)
	case !expected.Valid():
		return fmt.Errorf("expected version %d: %w", int64(expected), apierr.ErrInvalidRequest)
	}
	return nil
}

func validateEvents(events []Event) error {
	if len(events) == 0 || len(events) > MaxAppendEvents {
		return fmt.Errorf("%d events, wanted 1 to %d: %w", len(events), MaxAppendEvents, apierr.ErrInvalidRequest)
	}
	for i := range events {
		if n := len(events[i].ID); n > streams.MaxEventIDBytes {
			return fmt.Errorf("event %d has an id of %d bytes, limit %d: %w", i, n, streams.MaxEventIDBytes, apierr.ErrInvalidRequest)
		}
	}
	return nil
}

// encodeEvents returns a frame with a batch of the events, whose ids become their first headers. If
// stream is nil, each event has its own key. The caller releases the frame.
func (s *Store) encodeEvents(p Partition, stream []byte, events []Event) (*frame.Frame, error) {
	builder, now := record.NewBuilder(), s.config.Now()
	var headers []record.Header
	for i := range events {
		event := &events[i]
		headers = headers[:0]
		if event.ID != "" {
			headers = append(headers, record.Header{Key: []byte(streams.HeaderEventID), Value: []byte(event.ID)})
		}
		at, key := event.Time, stream
		if at.IsZero() {
			at = now
		}
		if key == nil {
			key = event.Key
		}
		builder.Add(at.UnixMilli(), key, event.Value, append(headers, event.Headers...))
	}
	if limit := min(p.MaxBatchBytes(), maxAppendBytes); builder.Bytes() > limit {
		return nil, fmt.Errorf("events of %d bytes, limit %d: %w", builder.Bytes(), limit, apierr.ErrMessageTooLarge)
	}
	return s.encode(builder)
}

// hasIDs reports whether all events have ids, so that a repetition of the append is recognized.
func hasIDs(events []Event) bool {
	return !slices.ContainsFunc(events, func(e Event) bool { return e.ID == "" })
}
