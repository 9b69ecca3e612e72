package eventstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

const (
	// TypeTruncated is the type of the marker event that announces a truncation.
	TypeTruncated = "stela.stream.truncated"
	// BeforeEnd truncates all events that the stream has.
	BeforeEnd = -1
)

// A TruncateRequest hides the first events of a stream.
type TruncateRequest struct {
	Topic    string
	Key      []byte
	Before   int64 // the first version that stays, or BeforeEnd
	Erase    bool  // also remove the events' data from the disks, which finishes in the background
	Expected streams.Expected
	// Announced says that the stream is a copy, which must get no marker of its own. Expected does not apply then.
	Announced bool
}

// A TruncateResult describes a stream after a truncation.
type TruncateResult struct {
	Start   int64
	Version int64 // -1 if the stream has no events, in which case nothing was done
}

// Truncate moves the start of a stream and appends a marker event, atomically. If the stream is
// already truncated that far, it does nothing, so a request with a version is safe to repeat.
func (s *Store) Truncate(ctx context.Context, request *TruncateRequest) (result TruncateResult, err error) {
	p, err := s.locate(request.Topic, request.Key)
	if err != nil {
		return result, err
	}
	err = rpc.CallLeader(ctx, p, request.Before != BeforeEnd, func(node int32) (err error) {
		if node == s.config.Node {
			result, err = s.truncateLocal(ctx, p, request)
		} else {
			result, err = s.forwardTruncate(ctx, node, p, request)
		}
		return err
	})
	return result, err
}

// truncateLocal truncates a stream in a partition that this node leads.
func (s *Store) truncateLocal(ctx context.Context, p Partition, request *TruncateRequest) (TruncateResult, error) {
	if err := p.VerifyLeadership(ctx); err != nil {
		return TruncateResult{}, err
	}
	start, err := p.StreamStart(request.Key)
	if err != nil {
		return TruncateResult{}, err
	}
	head, _, err := s.config.Index.StreamHead(p.ID(), request.Key)
	if err != nil {
		return TruncateResult{}, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	t := &layout.Truncation{Partition: p.ID(), Key: request.Key, Before: request.Before, Erase: request.Erase}
	if t.Before == BeforeEnd {
		t.Before = head + 1
	}
	if head < 0 || start.After(t) == start {
		return TruncateResult{Start: start.Start, Version: head}, nil
	}
	if t.Before > head+1 {
		return TruncateResult{}, fmt.Errorf("before is %d, but the stream ends at version %d; use at most %d, or end: %w", t.Before, head, head+1, apierr.ErrInvalidRequest)
	}
	if request.Announced {
		_, err := p.Truncate(ctx, nil, streams.ExpectAny, t)
		return TruncateResult{Start: start.After(t).Start, Version: head}, err
	}
	f, err := s.encodeEvents(p, nil, []Event{markerOf(t)})
	if err != nil {
		return TruncateResult{}, err
	}
	defer f.Release()
	version, err := p.Truncate(ctx, f, request.Expected, t)
	if conflict, ok := errors.AsType[*streams.ConflictError](err); ok {
		// The conflict may be with the marker of an earlier attempt, which is applied by now.
		if now, failed := p.StreamStart(request.Key); failed == nil && now.After(t) == now {
			return TruncateResult{Start: now.Start, Version: conflict.Actual}, nil
		}
	}
	return TruncateResult{Start: start.After(t).Start, Version: version}, err
}

// markerOf returns the event that announces a truncation. Its id is random: a writer who could
// predict it could append it first, and the truncation would be dropped as a duplicate.
func markerOf(t *layout.Truncation) Event {
	header := func(key, value string) record.Header { return record.Header{Key: []byte(key), Value: []byte(value)} }
	return Event{
		Key: append([]byte{}, t.Key...), // Kafka producers can write to the empty key, which is not null.
		ID:  rand.Text(),
		Headers: []record.Header{
			header("ce_specversion", "1.0"), header("ce_type", TypeTruncated), header(streams.HeaderSource, "/stela"),
			header("content-type", "application/json"),
		},
		Value: fmt.Appendf(nil, `{"before":%d,"erase":%t}`, t.Before, t.Erase),
	}
}

// forwardTruncate sends a truncation to the partition's leader.
//
//	request:  partition, timeout, key, before, erase, expected version
//	response: start, version
func (s *Store) forwardTruncate(ctx context.Context, node int32, p Partition, request *TruncateRequest) (TruncateResult, error) {
	var w rpc.Writer
	w.Int(int64(p.ID()))
	w.Timeout(ctx)
	w.Bytes(request.Key)
	w.Int(request.Before)
	w.Bool(request.Erase)
	w.Int(int64(request.Expected))
	kind := kinds.CallTruncateStream
	if request.Announced {
		kind = kinds.CallMoveStreamStart
	}
	r, err := rpc.Call(ctx, s.config.Transport, node, kind, w)
	if err != nil {
		return TruncateResult{}, err
	}
	return TruncateResult{Start: r.Int(), Version: r.Int()}, checkResponse(r, node)
}

func (s *Store) truncateHandler(announced bool) rpc.Handler {
	return func(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
		return s.handleTruncate(ctx, r, w, announced)
	}
}

func (s *Store) handleTruncate(ctx context.Context, r *rpc.Reader, w *rpc.Writer, announced bool) error {
	id, timeout := record.Partition(r.Int()), r.Timeout()
	request := TruncateRequest{Key: r.Bytes(), Before: r.Int(), Erase: r.Bool(), Expected: streams.Expected(r.Int()), Announced: announced}
	if r.Invalid {
		return fmt.Errorf("malformed truncate request: %w", apierr.ErrInvalidRequest)
	}
	return s.serve(ctx, id, timeout, func(ctx context.Context, p Partition) error {
		result, err := s.truncateLocal(ctx, p, &request)
		w.Int(result.Start)
		w.Int(result.Version)
		return err
	})
}
