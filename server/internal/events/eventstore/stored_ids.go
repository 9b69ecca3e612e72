package eventstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// The sequencer looks for a retry at its expected version, or among the newest events. This file has the searches that
// the receiving node makes in its own replica.

// versionsPerSearch is how many versions a search looks at between two checks of its deadline.
const versionsPerSearch = 1 << 16

// A sentStream is what an append has for one stream.
type sentStream struct {
	key      []byte
	expected streams.Expected
	events   []sentEvent
}

type sentEvent struct {
	number     int // in the whole append
	id, source []byte
	content    streams.Content
}

// A usedID is a stored event with the source and id of a sent one.
type usedID struct {
	event    int // index in sentStream.events
	version  int64
	repeated bool // the content is the same too
}

// withWholeStreams calls write with the expected versions. If a stream already has one of the batch's events, however old, it
// adds the version at which the leader recognizes the retry.
func (s *Store) withWholeStreams(ctx context.Context, p Partition, batch record.Batch, expected []streams.Expectation, write func([]streams.Expectation) error) error {
	sent, err := s.splitByStream(batch, expected)
	if err != nil {
		return err
	}
	end, err := s.endOf(ctx, p)
	if err == nil {
		err = awaitApplied(ctx, p, end)
	}
	if err != nil {
		return err
	}
	var reused error
	for _, stream := range sent {
		head, _, err := s.config.Index.StreamHead(p.ID(), stream.key)
		if err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if stream.expected >= streams.ExpectNone && int64(stream.expected) != head {
			return write(expected) // This is a retry at that version, or a conflict.
		}
		for used, err := range s.usedIDs(ctx, p, stream, 0, head) {
			if err != nil {
				return err
			}
			if !used.repeated {
				reused = cmp.Or(reused, error(stream.reusedID(used)))
				continue
			}
			before := streams.Expected(max(used.version-int64(used.event), 0) - 1)
			err = write(append(slices.Clip(expected), streams.Expectation{Key: stream.key, Version: before}))
			if conflict, ok := errors.AsType[*streams.ConflictError](err); ok { // Only some of the events are stored.
				return cmp.Or(reused, error(&streams.ConflictError{Key: conflict.Key, Expected: streams.ExpectAny, Actual: conflict.Actual}))
			}
			return err
		}
	}
	if reused != nil {
		return reused
	}
	return write(expected)
}

func (s *sentStream) reusedID(used usedID) *streams.ReusedIDError {
	return &streams.ReusedIDError{Event: s.events[used.event].number, Version: used.version}
}

// splitByStream returns the streams of a batch in the order of their first events.
func (s *Store) splitByStream(batch record.Batch, expected []streams.Expectation) (sent []*sentStream, err error) {
	byKey := map[string]*sentStream{}
	for r, err := range s.config.Records(batch) {
		if err != nil {
			return nil, fmt.Errorf("%w: %w", err, apierr.ErrCorruptMessage)
		}
		stream := byKey[string(r.Key)]
		if stream == nil {
			stream = &sentStream{key: bytes.Clone(r.Key), expected: streams.ExpectAny}
			byKey[string(r.Key)], sent = stream, append(sent, stream)
		}
		id, source := streams.EventIdentity(&r)
		stream.events = append(stream.events, sentEvent{int(r.OffsetDelta), bytes.Clone(id), bytes.Clone(source), streams.ContentOf(&r)})
	}
	for _, e := range expected {
		if stream := byKey[string(e.Key)]; stream != nil {
			stream.expected = e.Version
		}
	}
	return sent, nil
}

// awaitApplied waits until this node has the records before an offset.
func awaitApplied(ctx context.Context, p Partition, end record.Offset) error {
	for {
		if applied, err := p.HighWatermark(); err != nil || applied >= end {
			return err
		}
		if err := sleep.For(ctx, rpc.RetryBackoff); err != nil {
			return fmt.Errorf("this node is behind the partition's leader: %w: %w", err, apierr.ErrTimedOut)
		}
	}
}

// usedIDs yields the stored events from version last down to first that have the source and id of a sent event. It
// includes truncated ones, and reads no other records.
func (s *Store) usedIDs(ctx context.Context, p Partition, stream *sentStream, first, last int64) iter.Seq2[usedID, error] {
	candidates := map[[16]byte]bool{}
	for _, e := range stream.events {
		if len(e.id) > 0 {
			candidates[streams.HashID(e.id)], candidates[streams.HashIdentity(e.id, e.source)] = true, true
		}
	}
	return func(yield func(usedID, error) bool) {
		batches := p.OpenBatches()
		defer batches.Close()
		for from := last; from >= first; from -= versionsPerSearch {
			versions, err := s.config.Index.VersionsWithIDs(p.ID(), stream.key, max(first, from-versionsPerSearch+1), from, candidates)
			if err != nil {
				yield(usedID{}, fmt.Errorf("%w: %w", apierr.ErrStorage, err))
				return
			}
			if ctx.Err() != nil {
				yield(usedID{}, fmt.Errorf("the stream was searched only down to version %d: %w", from, apierr.ErrTimedOut))
				return
			}
			for _, v := range versions {
				if used, err := s.compareStored(ctx, p, batches, stream, v); (used.event >= 0 || err != nil) && !yield(used, err) {
					return
				}
			}
		}
	}
}

// compareStored compares a stored event with the sent one that has its source and id. If there is none, the result's event is -1.
func (s *Store) compareStored(ctx context.Context, p Partition, batches BatchReader, stream *sentStream, v index.StreamVersion) (usedID, error) {
	used := usedID{event: -1, version: v.Version}
	err := batches.ReadBatch(ctx, v.Offset, func(stored record.Batch) error {
		start, err := p.StreamStart(stream.key)
		if err != nil {
			return err
		}
		for r, err := range s.config.Records(stored) {
			if err != nil {
				return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
			}
			if stored.Offset(&r) != v.Offset {
				continue
			}
			id, source := streams.EventIdentity(&r)
			used.event = slices.IndexFunc(stream.events, func(e sentEvent) bool { return bytes.Equal(e.id, id) && bytes.Equal(e.source, source) })
			used.repeated = used.event >= 0 && stream.events[used.event].content.Repeats(streams.ContentOf(&r), v.Version < start.Erased)
			break
		}
		return nil
	})
	return used, err
}
