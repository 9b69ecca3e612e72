package eventstore

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sort"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// An eventReader reads the events of one stream from the log. It caches the last batch and the last
// append times, because consecutive versions are often stored together.
type eventReader struct {
	ctx       context.Context
	store     *Store
	partition Partition
	batches   BatchReader
	key       []byte
	backward  bool
	// reserve is called before an event above maxReadBytes is copied. Its error ends the read.
	reserve func(bytes int) error

	wanted []index.StreamVersion
	events []streams.StoredEvent // the stream's events from the last batch, without their versions

	times     []layout.AppendTime
	timesLast record.Offset // the last offset that times covers
}

// prefetch prepares for reading those of the versions that lie from first through last.
func (r *eventReader) prefetch(versions []index.StreamVersion, first, last int64) {
	r.wanted = versions
	r.batches.Prefetch(r.ctx, func(yield func(record.Offset) bool) {
		for _, v := range versions {
			if v.Version < first || v.Version > last || !yield(v.Offset) {
				return
			}
		}
	})
}

// event returns the event that has a version.
func (r *eventReader) event(version *index.StreamVersion) (streams.StoredEvent, error) {
	if e, ok := r.find(version); ok {
		return e, nil
	}
	r.events = r.events[:0]
	err := r.batches.ReadBatch(r.ctx, version.Offset, func(batch record.Batch) error { return r.load(batch, version.Offset) })
	if err != nil {
		return streams.StoredEvent{}, err
	}
	e, ok := r.find(version)
	if !ok {
		return e, fmt.Errorf("version %d of stream %q is not at offset %d: %w", version.Version, version.Key, version.Offset, apierr.ErrStorage)
	}
	return e, nil
}

func (r *eventReader) find(version *index.StreamVersion) (streams.StoredEvent, bool) {
	for i := range r.events {
		if r.events[i].Offset == version.Offset {
			e := r.events[i]
			e.Version = version.Version
			return e, true
		}
	}
	return streams.StoredEvent{}, false
}

// load copies the event at an offset out of its batch, and about a page of those that the reader wants after it.
func (r *eventReader) load(batch record.Batch, offset record.Offset) error {
	first, last := offset, offset
	for i := range r.wanted {
		if wanted := r.wanted[i].Offset; r.backward {
			first = min(first, wanted)
		} else if wanted <= batch.LastOffset() {
			last = max(last, wanted)
		}
	}
	copied := 0
	for rec, err := range r.store.config.BorrowRecords(batch) {
		if err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		at := batch.Offset(&rec)
		if at > last || copied > maxReadBytes && !r.backward {
			break
		}
		if at < first || rec.Key == nil || !bytes.Equal(rec.Key, r.key) {
			continue
		}
		e := streams.StoredEvent{Partition: r.partition.Number(), Offset: at, Timestamp: batch.Timestamp(&rec)}
		e.Value, e.Headers = rec.Value, rec.Headers
		size := eventBytes(&e)
		if size > maxReadBytes {
			if at != offset {
				continue
			}
			if err := r.reserve(size); err != nil {
				return err
			}
		}
		e.Value = bytes.Clone(rec.Value) // A null value stays nil.
		e.Headers = make([]record.Header, len(rec.Headers))
		for i, h := range rec.Headers {
			e.Headers[i] = record.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)}
		}
		for r.backward && copied > maxReadBytes { // A backward reader needs the last ones.
			copied -= eventBytes(&r.events[0])
			r.events = slices.Delete(r.events, 0, 1)
		}
		r.events, copied = append(r.events, e), copied+size
	}
	return nil
}

// versionAt returns the version that the stream had at a time, or -1. Append times can decrease
// when a clock is set back or the leader changes, so judging each event by its own time would leave
// gaps. The search starts at version 0, which keeps its result the same while the stream grows.
func (r *eventReader) versionAt(until int64) (int64, error) {
	var failed error
	isLater := func(version int) bool {
		found, err := r.store.config.Index.Versions(r.partition.ID(), r.key, int64(version), 1, false)
		if err != nil {
			failed = fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if failed != nil || len(found) == 0 {
			return true
		}
		var stored int64
		stored, failed = r.appendTime(found[0].Offset)
		return failed != nil || stored > until
	}
	low, high := 0, 0
	for !isLater(high) {
		low, high = high+1, 2*high+1
	}
	count := low + sort.Search(high-low, func(i int) bool { return isLater(low + i) })
	return int64(count) - 1, failed
}

// appendTime returns when the leader stored the event at an offset, in milliseconds since 1970. The
// event's own timestamp cannot tell, since its writer chooses it.
func (r *eventReader) appendTime(offset record.Offset) (int64, error) {
	if len(r.times) == 0 || offset < r.times[0].First || offset > r.timesLast {
		var err error
		if r.times, r.timesLast, err = r.partition.AppendTimes(r.ctx, offset); err != nil {
			return 0, err
		}
	}
	later := sort.Search(len(r.times), func(i int) bool { return r.times[i].First > offset })
	return r.times[max(0, later-1)].Time, nil
}
