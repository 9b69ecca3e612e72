package framework

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
)

const (
	// maxReplayedBytes bounds the memory of the replayed streams, apart from the one that was used last.
	maxReplayedBytes = 32 << 20
	// replayedOverhead estimates the memory of such a stream without its rows.
	replayedOverhead = 2 << 10
	// maxReplayPause is how long a replay waits for its next records.
	maxReplayPause = commandTimeout
)

// errReplay concerns only one stream, whose old events may be in a tier that is down. It does not end the session.
var errReplay = errors.New("the stream cannot be replayed")

// streamReplays fold the streams that a divided instance does not hold. They keep the states that were used last, so
// that a long stream costs only its new events.
type streamReplays struct {
	*env
	shared *sharedLog
	folder *folder

	failures throttle

	mu       sync.Mutex // guards all below, and element and bytes of each stream
	byStream map[string]*replayedStream
	recent   list.List // of the names in byStream, the newest first
	bytes    int       // the sum over byStream
}

// A replayedStream is a view of a stream that is folded in memory, from the same records and by the same code as in its owner.
type replayedStream struct {
	replays *streamReplays
	stream  string
	element *list.Element
	bytes   int
	started atomic.Int64 // numbers the calls of catchUp

	turn     chan struct{} // has an element while the view is open, and guards all below
	core     *Core
	next     int64 // the version after the folded records
	drops    int64 // how many drops the log had before the first record was folded
	finished int64 // the number of the last catchUp that has succeeded
	retrying bool  // it has just caught up after a conflict, and another replay would only invite the next one
}

func (r *streamReplays) open(ctx context.Context, stream string, current bool) (_ streamView, err error) {
	s := r.get(stream)
	before := s.started.Load()
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if drops := r.shared.Drops(); s.core == nil || s.drops != drops {
		s.core, s.drops, s.next, s.finished, s.retrying = r.core.Scratch(), drops, 0, 0, false
	}
	switch {
	case s.finished > before: // Those that have waited together share one request.
	case current:
		err = s.catchUp(ctx)
	case !s.retrying:
		err = s.replay(ctx, false)
	}
	if s.retrying = false; err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (r *streamReplays) get(stream string) *replayedStream {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byStream[stream] == nil {
		r.byStream[stream] = &replayedStream{replays: r, stream: stream, element: r.recent.PushFront(stream), turn: make(chan struct{}, 1)}
	}
	return r.byStream[stream]
}

// close counts the stream's new size, and evicts others. One that is in use stays valid for its users.
func (s *replayedStream) close() {
	defer func() { <-s.turn }()
	r := s.replays
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byStream[s.stream] != s {
		return
	}
	r.recent.MoveToFront(s.element)
	bytes := s.core.database.ScratchBytes() + len(s.stream) + replayedOverhead
	for r.bytes, s.bytes = r.bytes+bytes-s.bytes, bytes; r.bytes-bytes > maxReplayedBytes; {
		oldest, _ := r.recent.Remove(r.recent.Back()).(string)
		r.bytes -= r.byStream[oldest].bytes
		delete(r.byStream, oldest)
	}
}

func (s *replayedStream) replay(ctx context.Context, current bool) error {
	r := s.replays
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(maxReplayPause, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	visit := func(records []client.Record, next int64) error {
		timer.Reset(maxReplayPause)
		return s.fold(records, next)
	}
	err := r.client.Stream(r.definition.Topic, s.stream).Replay(limited, client.StreamReplay{From: s.next, Current: current, Visit: visit})
	if rejected, ok := errors.AsType[*client.StatusError](err); err == nil || ctx.Err() != nil || ok && isInputError(rejected.Kind) {
		return err
	}
	if r.failures.allows(s.stream) {
		r.logger.Warn("a stream cannot be replayed", "service", r.definition.Name, "error", err)
	}
	return fmt.Errorf("%w: %w", errReplay, err)
}

func (s *replayedStream) fold(records []client.Record, next int64) error {
	r := s.replays
	if s.drops > 0 {
		tx := s.core.database.Begin()
		for i := range records {
			if at := positionOf(&records[i]); r.shared.HasDrop(r.shared.eventDrop(at)) {
				s.core.lot.MarkDropped(tx, at)
			}
		}
		if err := tx.Commit(); err != nil {
			return err
		}
	}
	if err := s.core.Fold(records); err != nil {
		return err
	}
	s.next = next
	r.folder.seen.Advance(records)
	r.counts.replayed.Add(int64(len(records)))
	return nil
}

func (s *replayedStream) state() *Core { return s.core }

func (s *replayedStream) catchUp(ctx context.Context) error {
	number := s.started.Add(1)
	err := s.replay(ctx, true)
	if err == nil {
		s.finished = number
	}
	return err
}

func (s *replayedStream) awaitVersion(ctx context.Context, version int64) error {
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	folded, err := s.core.Version(s.stream)
	tx := s.core.database.Begin()
	defer tx.Discard()
	if d := &s.core.definition; err == nil && folded+1 < s.next && !IsErased(tx, d.Topic, s.stream) { // A replay leaves out erased events.
		err = fmt.Errorf("%s: %w: stream %q is at version %d and has %d events", d.Name, errLostEvents, s.stream, version, folded+1)
	}
	s.retrying = true
	return cmp.Or(err, errConflict)
}

func (s *replayedStream) awaitAppend(ctx context.Context, appended client.AppendResult) error {
	s.replays.folder.seen.Advance([]client.Record{{Topic: s.core.definition.Topic, Partition: appended.Partition, Offset: appended.LastOffset()}})
	if appended.Duplicate {
		return s.catchUp(ctx)
	}
	return nil
}

// awaitOffsets has nothing to wait for, because a view that was opened for a read is current.
func (*replayedStream) awaitOffsets(context.Context, client.Offsets) error { return nil }
