package log

import (
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// durableMarkerDelay is the idle time after which the durable position is written to the log.
const durableMarkerDelay = 250 * time.Millisecond

// A queuedRecord is a record that waits to be written.
type queuedRecord struct {
	header        segment.Header
	data          []byte       // header and payload, contiguous; the header is encoded when the record is queued
	frame         *frame.Frame // holds data and is released after the write; nil for markers
	segmentHeader []byte       // header of the segment that starts with this record, or nil
	superseded    segment.SupersededRange

	shard      *Shard       // nil for a durable marker
	generation uint64       // Shard.truncations when it was queued
	durable    record.Index // the shard's durable index once this record is durable; 0 for no change
}

// A shardState is a shard's state at the end of the queue, for the next segment header.
type shardState struct {
	shard       *Shard
	first, last record.Index
	indexes     segment.IndexRange // in the active segment
}

// A segmentState describes a segment file.
type segmentState struct {
	number     int64
	start      record.Position
	end        record.Position // 0 for the active segment
	created    time.Time
	unreadable bool                                // contains no valid data; recovery skipped it
	indexes    map[record.Shard]segment.IndexRange // nil for the active segment
}

// writer assigns positions to the records of all shards and writes them in one goroutine, which close
// stops. It writes and syncs all queued records as a group.
type writer struct {
	blocked atomic.Bool // from a write that finds the disk full until one succeeds

	log      *Log
	preparer *segmentPreparer
	watchdog *Watchdog
	done     chan struct{}
	durable  atomic.Int64 // record.Position up to which everything is durable

	mu       sync.Mutex // guards the fields up to segments
	wake     *sync.Cond // signals the goroutine
	synced   *sync.Cond // signals changes of durable, and the log's failure
	queue    []queuedRecord
	unsynced unsyncedBytes
	closing  bool
	idle     *time.Timer // writes a durable marker

	// The state at the end of the queue, also guarded by mu.
	end             record.Position // of the next record
	mustRoll        bool            // the next record must start a new segment
	number          int64           // of the active segment, or the number before the first one
	recordedDurable record.Position // the durable position stated by the newest record
	lastDataEnd     record.Position // end of the newest record that is not a durable marker, and will therefore be synced
	shardStates     map[record.Shard]*shardState
	segments        []*segmentState // ascending

	file        *segmentOutput // the active segment; used only by the goroutine, like groupCommit
	groupCommit writeBuffer
	zeros       []byte // for zeroings; only read
	// meanGroupBytes is the moving average of the bytes for each sync.
	meanGroupBytes int64
	// diskFullLoggedAt is the time of the last log message about a full disk.
	diskFullLoggedAt time.Time
	closeErr         error // error from closing the last segment; read it after done is closed
	stats            *counters
}

// counters are the counters of Stats.
type counters struct {
	syncs, writes, bytes, records, created, removed, reads, syncNanos, zeroed atomic.Int64

	extents, extentBytes, extentHits, plannedReads, plannedBytes atomic.Int64

	damaged, repaired, checked, purged atomic.Int64
}

// submit assigns positions to the records and queues them. The positions are stored in items.
func (w *writer) submit(items []queuedRecord) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closing {
		return ErrClosed
	}
	if err := w.log.failure.err(); err != nil {
		return err
	}
	for i := range items {
		w.enqueue(&items[i])
		w.unsynced.add(items[i].header.Size())
	}
	w.wake.Signal()
	return nil
}

// enqueue queues one record. The caller holds w.mu.
func (w *writer) enqueue(it *queuedRecord) {
	size := it.header.Size()
	if _, offset := segment.SplitPosition(w.end); w.mustRoll || offset+size > w.log.config.SegmentBytes {
		it.segmentHeader = w.roll()
	}
	durable := record.Position(w.durable.Load())
	it.header.Position, it.header.Durable = w.end, durable
	if it.shard != nil {
		it.header.Applied = record.Index(it.shard.applied.Load())
		w.updateShardState(it)
	}
	it.header.Encode(it.data, w.log.readers.seed)
	w.end += record.Position(size)
	w.recordedDurable = durable
	if it.header.Kind != segment.KindDurableMarker {
		w.lastDataEnd = w.end
	}
	w.queue = append(w.queue, *it)
}

// updateShardState applies the record to the state for the next segment header. The caller holds w.mu.
func (w *writer) updateShardState(it *queuedRecord) {
	state := w.shardStates[it.header.Shard]
	if state == nil {
		state = &shardState{shard: it.shard}
		w.shardStates[it.header.Shard] = state
	}
	state.indexes.Add(&it.header, it.superseded)
	state.applyRecord(&it.header)
}

// applyRecord updates the bounds of the Raft log.
func (s *shardState) applyRecord(h *segment.Header) {
	switch {
	case h.IsBackfill():
	case h.Kind == segment.KindTruncate:
		if s.last = h.Index - 1; s.last < s.first {
			s.first, s.last = 0, 0
		}
	case h.Kind == segment.KindCompact:
		if s.first = h.Index; s.last < s.first {
			s.first, s.last = 0, 0
		}
	case !h.IsMarker():
		if s.last = h.Index; s.first == 0 {
			s.first = h.Index
		}
	}
}

// roll seals the active segment and returns the header of the next one. The caller holds w.mu.
func (w *writer) roll() []byte {
	w.number++
	header := segment.FileHeader{
		Number:      w.number,
		PreviousEnd: w.end,
		CreatedAt:   time.Now().Truncate(time.Millisecond),
		Incarnation: w.log.config.Incarnation,
	}
	for number, state := range w.shardStates {
		header.Shards = append(header.Shards, segment.ShardState{
			Shard: number, First: state.first, Last: state.last,
			Applied: record.Index(state.shard.applied.Load()), Range: state.indexes,
		})
	}
	slices.SortFunc(header.Shards, func(a, b segment.ShardState) int { return int(a.Shard) - int(b.Shard) })
	header.Start = segment.PositionAt(w.number, segment.FileHeaderBytes(len(header.Shards)))
	for _, p := range slices.Backward(w.segments) {
		if p.end == 0 { // a crash may have left files after the active one
			p.seal(header.PreviousEnd, header.Shards)
			break
		}
	}
	for _, state := range w.shardStates {
		state.indexes = segment.IndexRange{}
	}
	w.segments = append(w.segments, &segmentState{number: w.number, start: header.Start, created: header.CreatedAt})
	w.end, w.mustRoll = header.Start, false
	return header.Encode()
}

func (s *segmentState) seal(end record.Position, rows []segment.ShardState) {
	s.end = end
	s.indexes = make(map[record.Shard]segment.IndexRange, len(rows))
	for i := range rows {
		s.indexes[rows[i].Shard] = rows[i].Range
	}
}

// run writes queued records until close or the log's failure.
func (w *writer) run() {
	defer close(w.done)
	defer w.finish()
	var items []queuedRecord
	for {
		w.mu.Lock()
		for len(w.queue) == 0 && !w.closing && w.log.failure.err() == nil {
			w.wake.Wait()
		}
		items, w.queue = w.queue, items[:0]
		w.unsynced.startWrite()
		closing := w.closing
		w.mu.Unlock()
		if len(items) == 0 || w.log.failure.err() != nil {
			release(items)
			if closing || w.log.failure.err() != nil {
				return
			}
			continue
		}
		err := w.write(items, false)
		if err == nil {
			err = w.log.failure.err()
		}
		switch {
		case err != nil && isFull(err) && w.log.closed.Load(): // nothing in the queue was acknowledged
			w.log.failure.set(err)
			w.log.wakeAll()
		case err != nil:
			w.log.fail(err)
		default:
			w.publish(items)
		}
		release(items)
	}
}

func release(items []queuedRecord) {
	for i := range items {
		if items[i].frame != nil {
			items[i].frame.Release()
		}
	}
	clear(items)
}

// publish advances the durable position and wakes the waiters.
func (w *writer) publish(items []queuedRecord) {
	last := &items[len(items)-1]
	end := last.header.Position + record.Position(last.header.Size())
	w.mu.Lock()
	w.unsynced.finishWrite()
	for i := range items {
		if items[i].header.Kind != segment.KindDurableMarker {
			w.durable.Store(int64(end))
			break
		}
	}
	w.synced.Broadcast()
	w.scheduleDurableMarker()
	w.mu.Unlock()
	w.log.tail.evictDurable(record.Position(w.durable.Load()))
	for i := range items {
		it := &items[i]
		if it.durable == 0 || it.shard == nil {
			continue
		}
		if n := i + 1; n < len(items) && items[n].shard == it.shard && items[n].generation == it.generation && items[n].durable > it.durable {
			continue
		}
		it.shard.setDurable(it.generation, it.durable)
	}
}

// waitFor blocks until everything before position is durable.
func (w *writer) waitFor(position record.Position) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for record.Position(w.durable.Load()) < position {
		if err := w.log.failure.err(); err != nil {
			return err
		}
		w.synced.Wait()
	}
	return nil
}

// waitForAll blocks until everything queued so far is durable.
func (w *writer) waitForAll() error {
	w.mu.Lock()
	end := w.lastDataEnd
	w.mu.Unlock()
	return w.waitFor(end)
}

// nextReadable returns the next durable range at or after a position, within one segment. At the end of
// a segment it continues in the next one. from is 0 if there is none yet.
func (w *writer) nextReadable(at record.Position) (from, to record.Position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	durable := record.Position(w.durable.Load())
	number, _ := segment.SplitPosition(at)
	first, _ := slices.BinarySearchFunc(w.segments, number, func(p *segmentState, number int64) int { return int(p.number - number) })
	for _, p := range w.segments[first:] {
		from, to = max(at, p.start), p.end
		if to == 0 || to > durable {
			to = durable
		}
		if from < to {
			return from, to
		}
	}
	return 0, 0
}

// scheduleDurableMarker schedules a durable marker for when the log is idle. The caller holds w.mu.
func (w *writer) scheduleDurableMarker() {
	if !w.needsDurableMarker() {
		return
	}
	if w.idle == nil {
		w.idle = time.AfterFunc(durableMarkerDelay, w.writeDurableMarker)
		return
	}
	w.idle.Reset(durableMarkerDelay)
}

// needsDurableMarker reports whether the log is idle and no record states the durable position yet. The caller holds w.mu.
func (w *writer) needsDurableMarker() bool {
	return !w.closing && w.log.failure.err() == nil && len(w.queue) == 0 && record.Position(w.durable.Load()) > w.recordedDurable
}

// writeDurableMarker records the durable position, so that recovery can distinguish damage to the
// newest records from a torn write. It does nothing if a newer record already states it.
func (w *writer) writeDurableMarker() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.needsDurableMarker() {
		return
	}
	it := newDurableMarker()
	w.enqueue(&it)
	w.wake.Signal()
}

func newDurableMarker() queuedRecord {
	return queuedRecord{header: segment.Header{Kind: segment.KindDurableMarker}, data: make([]byte, segment.HeaderBytes)}
}

// close waits until the queue and a final durable marker are written, unless the goroutine is stuck in
// a disk operation that may never return.
func (w *writer) close() error {
	w.mu.Lock()
	w.closing = true
	if w.idle != nil {
		w.idle.Stop()
	}
	w.wake.Broadcast()
	w.mu.Unlock()
	if w.isStalled() {
		w.preparer.stop()
		return w.log.failure.err()
	}
	<-w.done
	w.preparer.stop()
	<-w.preparer.done
	return w.closeErr
}

// isStalled reports whether the goroutine may be stuck in a disk operation.
func (w *writer) isStalled() bool {
	select {
	case <-w.done:
		return false
	default:
		return w.watchdog.hasFired() || errors.Is(w.log.failure.err(), ErrHung) // may have been detected by another operation
	}
}

// finish releases the queue and closes the active segment when the goroutine ends.
func (w *writer) finish() {
	w.mu.Lock()
	release(w.queue)
	w.queue = nil
	w.mu.Unlock()
	if w.file == nil {
		return
	}
	if w.log.failure.err() == nil {
		w.closeErr = w.writeFinalDurableMarker()
	}
	w.closeErr = errors.Join(w.closeErr, w.finishZeroing(math.MaxInt64), w.file.Close())
}

// writeFinalDurableMarker records that the whole log is durable.
func (w *writer) writeFinalDurableMarker() error {
	it := newDurableMarker()
	w.mu.Lock()
	_, offset := segment.SplitPosition(w.end)
	fits := !w.mustRoll && offset+it.header.Size() <= w.log.config.SegmentBytes
	if !fits || w.recordedDurable >= record.Position(w.durable.Load()) {
		w.mu.Unlock()
		return nil
	}
	w.enqueue(&it)
	w.mu.Unlock()
	return w.write(it.asSlice(), true)
}
