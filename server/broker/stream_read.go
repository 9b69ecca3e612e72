package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sort"
	"time"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/layout"
)

const (
	// maxReadBytes bounds the events of one read of a stream, so that they fit into a message between nodes; one event
	// is given all the same.
	maxReadBytes = 2 << 20
	// maxVersionsPerLookup is how many versions are looked up at once.
	maxVersionsPerLookup = 128
)

// ReadStream reads a part of one stream on whichever node leads it. An empty stream is no error: LastVersion is -1. Fewer
// events than the limit may come although there are more: continue after the last one, up to LastVersion.
func (b *Broker) ReadStream(ctx context.Context, request *ReadStreamRequest) (StreamSlice, error) {
	switch {
	case request.Limit < 1 || request.Limit > MaxReadEvents:
		return StreamSlice{}, fmt.Errorf("limit %d, wanted 1 to %d: %w", request.Limit, MaxReadEvents, ErrInvalidRequest)
	case len(request.Key) > MaxKeyBytes:
		return StreamSlice{}, fmt.Errorf("key of %d bytes, limit %d: %w", len(request.Key), MaxKeyBytes, ErrInvalidRequest)
	case request.From < 0 && !(request.Backward && request.From == -1):
		return StreamSlice{}, fmt.Errorf("from version %d: %w", request.From, ErrInvalidRequest)
	}
	p, err := b.streamPartition(request.Topic, request.Key)
	if err != nil {
		return StreamSlice{}, err
	}
	var slice StreamSlice
	err = b.callPartitionLeader(ctx, p, true, func(node int32) error {
		var err error
		if node == b.config.Node {
			slice, err = b.readStreamLocal(ctx, p, request)
		} else {
			slice, err = b.readStreamRemote(ctx, node, p, request)
		}
		return err
	})
	return slice, err
}

// readStreamLocal reads a part of a stream of a partition that this node leads.
func (b *Broker) readStreamLocal(ctx context.Context, p *Partition, request *ReadStreamRequest) (StreamSlice, error) {
	_, generation, err := p.state.leadership()
	if err == nil {
		err = p.state.shard.verifyLeadership(ctx, generation)
	}
	if err != nil {
		return StreamSlice{}, err
	}
	head, err := b.awaitStreamVersion(ctx, p.state, request)
	if err != nil {
		return StreamSlice{}, err
	}
	r := streamReader{broker: b, partition: p, request: request}
	slice := StreamSlice{LastVersion: head}
	from, size := request.From, 0
	if request.Backward && from < 0 {
		from = head
	}
	for from >= 0 && len(slice.Events) < request.Limit {
		versions, err := b.config.Index.Versions(p.state.id, request.Key, from, min(request.Limit-len(slice.Events), maxVersionsPerLookup), request.Backward)
		if err != nil {
			return StreamSlice{}, fmt.Errorf("%w: %w", ErrStorage, err)
		}
		if len(versions) == 0 {
			break
		}
		for i := range versions {
			event, err := r.event(&versions[i])
			if err != nil {
				return StreamSlice{}, err
			}
			if !request.Until.IsZero() {
				stored, err := r.appendTime(&versions[i])
				if err != nil {
					return StreamSlice{}, err
				}
				if stored > request.Until.UnixMilli() {
					continue
				}
			}
			if size += eventBytes(&event); size > maxReadBytes && len(slice.Events) > 0 {
				return slice, nil
			}
			slice.Events = append(slice.Events, event)
			slice.LastVersion = max(slice.LastVersion, event.Version)
		}
		if from = versions[len(versions)-1].Version + 1; request.Backward {
			from -= 2
		}
		if ctx.Err() != nil {
			return StreamSlice{}, fmt.Errorf("%w: %w", ErrTimedOut, ctx.Err())
		}
	}
	return slice, nil
}

// awaitStreamVersion returns the stream's newest version once that is at least request.MinVersion, or when ctx ends.
func (b *Broker) awaitStreamVersion(ctx context.Context, p *partitionState, request *ReadStreamRequest) (int64, error) {
	for {
		_, before, err := p.offsets()
		if err != nil {
			return -1, err
		}
		head, _, err := b.config.Index.StreamHead(p.id, request.Key)
		if err != nil {
			return -1, fmt.Errorf("%w: %w", ErrStorage, err)
		}
		if head >= request.MinVersion {
			return head, nil
		}
		if _, _, err := p.leadership(); err != nil {
			return -1, err
		}
		w := newDelayedFetch(1, 1)
		p.mu.Lock()
		grown := p.highWatermark != before
		if !grown {
			w.watchPartition(p)
		}
		p.mu.Unlock()
		if grown {
			continue
		}
		if !w.watchLeadership(p.shard) {
			w.unwatchAll(p.shard)
			return -1, ErrNotLeader
		}
		select {
		case <-w.signal:
		case <-ctx.Done():
			err = fmt.Errorf("stream is at version %d, not yet at %d: %w", head, request.MinVersion, ErrTimedOut)
		}
		w.unwatchAll(p.shard)
		if err != nil {
			return head, err
		}
	}
}

// A streamReader reads events and keeps those of the last batch, since neighbours often lie together.
type streamReader struct {
	broker    *Broker
	partition *Partition
	request   *ReadStreamRequest
	events    []StreamEvent // of the stream in the last batch, without versions

	entry record.Index // whose times are known
	times []layout.AppendTime
}

// appendTime returns when the leader stored an event, in milliseconds since 1970. An event's own time is whatever its
// writer says.
func (r *streamReader) appendTime(version *index.StreamVersion) (int64, error) {
	err := r.loadTimes(version)
	for errors.Is(err, errMoved) {
		err = r.loadTimes(version)
	}
	if err != nil {
		return 0, err
	}
	later := sort.Search(len(r.times), func(i int) bool { return r.times[i].First > version.Offset })
	return r.times[max(0, later-1)].Time, nil
}

// loadTimes reads when the events of the run that holds a version were appended.
func (r *streamReader) loadTimes(version *index.StreamVersion) error {
	runs, err := r.broker.config.Index.Runs(version.Partition, version.Offset, 1, nil)
	if err != nil || len(runs) == 0 {
		return fmt.Errorf("version %d of stream %q is not at offset %d: %w", version.Version, version.Key, version.Offset, errors.Join(ErrStorage, err))
	}
	run := &runs[0]
	if run.Index == r.entry {
		return nil
	}
	tail, f, err := r.partition.state.shard.readTail(run)
	if err != nil {
		return err
	}
	defer f.Release()
	footer, err := record.ParseFooter(tail)
	if err == nil {
		r.times, err = layout.AppendTimes(run, footer)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	r.entry = run.Index
	return nil
}

// event returns the event of one version.
func (r *streamReader) event(version *index.StreamVersion) (StreamEvent, error) {
	if e, ok := r.find(version); ok {
		return e, nil
	}
	b := r.broker
	runs, err := b.config.Index.Runs(version.Partition, version.Offset, 1, nil)
	if err != nil {
		return StreamEvent{}, fmt.Errorf("%w: %w", ErrStorage, err)
	}
	r.events = r.events[:0]
	if len(runs) == 1 {
		if _, err = r.partition.state.visitRun(&runs[0], func(_ *index.Run, batch record.Batch) (bool, error) {
			if batch.LastOffset() < version.Offset {
				return true, nil
			}
			return false, r.load(batch)
		}); err != nil {
			return StreamEvent{}, err
		}
	}
	e, ok := r.find(version)
	if !ok {
		return StreamEvent{}, fmt.Errorf("version %d of stream %q is not at offset %d: %w", version.Version, version.Key, version.Offset, ErrStorage)
	}
	return e, nil
}

func (r *streamReader) find(version *index.StreamVersion) (StreamEvent, bool) {
	for i := range r.events {
		if r.events[i].Offset == version.Offset {
			e := r.events[i]
			e.Version = version.Version
			return e, true
		}
	}
	return StreamEvent{}, false
}

// load copies the stream's events out of a batch.
func (r *streamReader) load(batch record.Batch) error {
	for rec, err := range r.broker.decompressor.records(batch) {
		if err != nil {
			return fmt.Errorf("%w: %w", ErrStorage, err)
		}
		if rec.Key == nil || string(rec.Key) != string(r.request.Key) {
			continue
		}
		e := StreamEvent{Partition: r.partition.number, Offset: batch.Offset(&rec), Timestamp: batch.Timestamp(&rec)}
		e.Value = bytes.Clone(rec.Value) // nil, which means null, stays nil
		e.Headers = make([]record.Header, len(rec.Headers))
		for i, h := range rec.Headers {
			e.Headers[i] = record.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)}
		}
		r.events = append(r.events, e)
	}
	return nil
}

// eventBytes returns about how many bytes the event takes.
func eventBytes(e *StreamEvent) int {
	const fixed = 64
	n := fixed + len(e.Value)
	for _, h := range e.Headers {
		n += len(h.Key) + len(h.Value) + 2
	}
	return n
}

// remainingTimeout returns how long ctx lasts, in milliseconds.
func remainingTimeout(ctx context.Context) int64 {
	if deadline, ok := ctx.Deadline(); ok {
		return max(1, time.Until(deadline).Milliseconds())
	}
	return defaultRequestTimeout.Milliseconds()
}
