package eventstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// MaxExpectations bounds the expected versions of one append.
const MaxExpectations = 1000

var (
	// ErrSeveralPartitions rejects an atomic append to a topic whose streams have no common order.
	ErrSeveralPartitions = errors.New("an atomic append needs a topic with one partition, because only there one leader orders all streams")
	// ErrNoTagIndex rejects a condition that the topic cannot check.
	ErrNoTagIndex = errors.New("a condition needs a topic that was created with " + meta.KeyEventTags + "=true")
)

// An AtomicRequest appends events to any streams of a topic, all or none.
type AtomicRequest struct {
	Topic string
	// TopicID is the topic that After refers to, or zero for whichever has the name.
	TopicID record.TopicID
	// Events need a key and an id.
	Events []Event
	// Expected may also name streams that get no event.
	Expected []streams.Expectation
	// FailIf rejects the append if it selects an event after the position After. It may be nil.
	FailIf *tags.Query
	// After is a position, which is an event's offset plus one. With 0, all events count.
	After record.Offset
	// WholeStreams looks for the events' ids in the whole of their streams, which takes longer.
	WholeStreams bool
}

// An AtomicResult says where the events of an atomic append are stored.
type AtomicResult struct {
	TopicID     record.TopicID
	FirstOffset record.Offset
	// Written has each stream that got events, with the version of the last one.
	Written []index.Stream
	// Duplicate means that the same events were stored before. The numbers are theirs.
	Duplicate bool
}

// AppendAtomic appends events to several streams. It fails with a *streams.ConflictError or a
// *tags.ConditionError if the writer has missed an event, and with a *streams.ReusedIDError if another
// event has one of the ids. After apierr.ErrTimedOut, it is safe to repeat the request.
func (s *Store) AppendAtomic(ctx context.Context, request *AtomicRequest) (result AtomicResult, err error) {
	if err := request.validate(); err != nil {
		return result, err
	}
	topic, err := s.topic(request.Topic)
	switch {
	case err != nil:
		return result, err
	case request.TopicID != record.TopicID{} && request.TopicID != topic.ID:
		return result, fmt.Errorf("topic %q: %w", request.Topic, ErrOtherTopic)
	case len(topic.Partitions) > 1:
		return result, fmt.Errorf("topic %q has %d partitions: %w", request.Topic, len(topic.Partitions), ErrSeveralPartitions)
	case request.FailIf != nil && !topic.Options.Tags:
		return result, fmt.Errorf("topic %q: %w", request.Topic, ErrNoTagIndex)
	}
	p, err := s.config.Cluster.Partition(topic, 0)
	if err != nil {
		return result, err
	}
	f, err := s.encodeEvents(p, nil, request.Events)
	if err != nil {
		return result, err
	}
	defer f.Release()
	err = rpc.CallLeader(ctx, p, true, func(node int32) error {
		write := func(expected []streams.Expectation) (err error) {
			attempt := *request
			attempt.Expected = expected
			result, err = s.appendAtomicOnNode(ctx, node, p, f, &attempt)
			return err
		}
		if request.WholeStreams {
			return s.withWholeStreams(ctx, p, f.Bytes(), request.Expected, write)
		}
		return write(request.Expected)
	})
	result.TopicID = topic.ID
	return result, err
}

// appendAtomicOnNode appends a request's events on the node that leads their partition.
func (s *Store) appendAtomicOnNode(ctx context.Context, node int32, p Partition, f *frame.Frame, request *AtomicRequest) (AtomicResult, error) {
	if node == s.config.Node {
		return s.appendAtomicLocal(ctx, p, f, request)
	}
	return s.forwardAtomic(ctx, node, p, f.Bytes(), request)
}

func (r *AtomicRequest) validate() error {
	switch {
	case len(r.Expected) > MaxExpectations:
		return fmt.Errorf("%d expected versions, limit %d: %w", len(r.Expected), MaxExpectations, apierr.ErrInvalidRequest)
	case !hasIDs(r.Events):
		return fmt.Errorf("an event has no id: %w", apierr.ErrInvalidRequest)
	case r.After < 0:
		return fmt.Errorf("position %d: %w", r.After, apierr.ErrInvalidRequest)
	case r.FailIf != nil:
		if err := r.FailIf.Validate(); err != nil {
			return fmt.Errorf("%w: %w", err, apierr.ErrInvalidRequest)
		}
	}
	err := validateEvents(r.Events)
	for i := range r.Events {
		err = cmp.Or(err, validateStream(r.Events[i].Key, streams.ExpectAny))
	}
	for _, e := range r.Expected {
		err = cmp.Or(err, validateStream(e.Key, e.Version))
	}
	return err
}

// appendAtomicLocal appends a request's events, which are in a frame, to a partition that this node
// leads.
func (s *Store) appendAtomicLocal(ctx context.Context, p Partition, f *frame.Frame, request *AtomicRequest) (result AtomicResult, err error) {
	a := &streams.Atomic{Expected: request.Expected}
	if request.FailIf != nil {
		if a.Condition, err = s.newCondition(f.Bytes(), request); err != nil {
			return result, err
		}
	}
	result, err = p.AppendAtomic(ctx, f, a)
	if conflict, ok := errors.AsType[*streams.ConflictError](err); ok && conflict.Expected >= streams.ExpectNone {
		err = s.withUnseen(ctx, p, conflict.Key, *conflict)
	}
	return result, err
}

// newCondition returns a request's condition. The append's identity consists of the key, the source
// and the id of each event. Its hash is on disk, so the encoding never changes.
func (s *Store) newCondition(batch record.Batch, request *AtomicRequest) (*tags.Condition, error) {
	identity, matchesItself := make(rpc.Writer, 0, 128), false
	for r, err := range s.config.Records(batch) {
		if err != nil {
			return nil, fmt.Errorf("%w: %w", err, apierr.ErrCorruptMessage)
		}
		id, source := streams.EventIdentity(&r)
		identity.Bytes(r.Key)
		identity.Bytes(source)
		identity.Bytes(id)
		matchesItself = matchesItself || request.FailIf.Matches(r.Headers, r.Value)
	}
	return tags.NewCondition(*request.FailIf, request.After, string(identity), matchesItself), nil
}

// forwardAtomic sends an atomic append to the partition's leader.
//
//	request:  partition, timeout, key and version of each expectation, whether a condition follows,
//	          its position, types and tags of each item, batch
//	response: first offset, duplicate, key and version of each stream
func (s *Store) forwardAtomic(ctx context.Context, node int32, p Partition, batch []byte, request *AtomicRequest) (AtomicResult, error) {
	w := make(rpc.Writer, 0, len(batch)+128)
	w.Int(int64(p.ID()))
	w.Timeout(ctx)
	w.Int(int64(len(request.Expected)))
	for _, e := range request.Expected {
		w.Bytes(e.Key)
		w.Int(int64(e.Version))
	}
	if w.Bool(request.FailIf != nil); request.FailIf != nil {
		w.Int(int64(request.After))
		w.Int(int64(len(request.FailIf.Items)))
		for _, item := range request.FailIf.Items {
			w.Strings(item.Types)
			w.Strings(item.Tags)
		}
	}
	if w.Rest(batch); len(w) > rpc.MaxBytes {
		return AtomicResult{}, fmt.Errorf("events and conditions of %d bytes, limit %d: %w", len(w), rpc.MaxBytes, apierr.ErrMessageTooLarge)
	}
	r, err := rpc.Call(ctx, s.config.Transport, node, kinds.CallAppendAtomic, w)
	if err != nil {
		return AtomicResult{}, err
	}
	return AtomicResult{FirstOffset: record.Offset(r.Int()), Duplicate: r.Bool(), Written: readStreams(r)}, checkResponse(r, node)
}

func (s *Store) handleAtomic(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
	id, timeout := record.Partition(r.Int()), r.Timeout()
	var request AtomicRequest
	for range r.Count() { // The sequencer may use the keys after this call has timed out.
		request.Expected = append(request.Expected, streams.Expectation{Key: bytes.Clone(r.Bytes()), Version: streams.Expected(r.Int())})
	}
	if r.Bool() {
		request.FailIf, request.After = &tags.Query{}, record.Offset(r.Int())
		for range r.Count() {
			request.FailIf.Items = append(request.FailIf.Items, tags.Item{Types: r.Strings(), Tags: r.Strings()})
		}
	}
	if r.Invalid || record.CheckBatch(r.Buf) != nil {
		return fmt.Errorf("malformed atomic append request: %w", apierr.ErrInvalidRequest)
	}
	return s.serve(ctx, id, timeout, func(ctx context.Context, p Partition) error {
		f := s.config.Pool.Get(len(r.Buf))
		defer f.Release()
		copy(f.Bytes(), r.Buf)
		result, err := s.appendAtomicLocal(ctx, p, f, &request)
		w.Int(int64(result.FirstOffset))
		w.Bool(result.Duplicate)
		writeStreams(w, result.Written)
		return err
	})
}
