package delivery

import (
	"container/heap"
	"iter"

	"github.com/stela-db/stela/log/record"
)

const (
	// maxScanBytes bounds what one Acquire reads of records that it cannot deliver.
	maxScanBytes = 8 << 20
	// maxDirty is how many spans may change without an acknowledgement before a command stores them.
	maxDirty = 4096
	// maxUnstoredSkip is how many milliseconds a cursor that has passed other event types waits for an
	// acknowledgement to store it. A new leader would merely pass them again.
	maxUnstoredSkip = 1000
	// maxPassed is how many unreadable spans one Acquire looks past. More are a cold backlog, which waits.
	maxPassed = 4096
)

// A Log reads the partition.
type Log interface {
	// Read returns the first batch that ends at or after an offset. It is valid until the next Read.
	Read(offset record.Offset) (Stored, error)
	// Keep makes the last batch valid for as long as the Log is.
	Keep()
	Records(batch record.Batch) iter.Seq2[record.Record, error]
	// RemovedBefore returns the offset from which the gaps in all batches that were read so far came with
	// a copy, so that the partition never had records there.
	RemovedBefore() record.Offset
}

// Stored is what Log.Read has found.
type Stored struct {
	// First is the requested offset, or a later one if there are no records before that.
	First   record.Offset
	Batch   record.Batch // nil if nothing can be read at the moment
	Expired bool         // retention has removed the records before First
	Aborted bool         // its transaction was aborted, and the queue reads only committed records
	Events  bool         // the topic is an event store, so the batch may have internal records of a service
	// LocalStart comes with an error. The records before it are in the tier, so later ones may be readable.
	LocalStart record.Offset
}

// A Request asks for records.
type Request struct {
	Holder     Holder
	MaxRecords int
	MaxBytes   int
	// WholeBatches allows more than MaxRecords, up to the end of a batch.
	WholeBatches bool
	// Continued says that the response has records of other partitions. Otherwise one batch is
	// delivered even if it exceeds MaxBytes.
	Continued bool
	// Crowded says that the shard has too many pending records, so the cursor moves only as far as
	// the limit of locks requires.
	Crowded bool
	// Session says that the locks end with a Kafka session, and that the caller gives the worker
	// nothing beside an isolated record.
	Session bool
	// Busy says that the worker runs other jobs, which may crash it.
	Busy bool
}

// A Range is offsets with the same number of deliveries.
type Range struct {
	First, Last record.Offset
	Deliveries  int32
}

// A Delivery is records that are now locked, in the order of their offsets.
type Delivery struct {
	Ranges  []Range
	Batches []record.Batch // they may contain other records too
	Records int
	Bytes   int
	Full    bool // the response must not get further records
	More    bool // the search stopped early, so the next one may find records

	Isolated bool // it is one record, which must not fail because of another
	Alone    bool // moreover it may have crashed a worker, and this attempt must show whether it has
	Spare    bool // a lost lock does not count if the worker was busy or has renewed it
}

// Acquire locks the first records that are ready. The delivery is valid even with an error.
func (st *State) Acquire(log Log, r *Request) (d Delivery, err error) {
	if ok, err := st.buildChains(log); !ok {
		return d, err
	}
	defer func() { st.changed = st.changed || len(st.dirty) > maxDirty }()
	localStart, err := st.lockReady(log, r, &d)
	if s := st.top(ready); d.Records == 0 && s != nil && s.first < localStart && localStart <= st.cursor {
		// An old retry or delayed job must not stop the new jobs while the tier is down.
		if later := st.lockReadyFrom(localStart, log, r, &d); later != nil || d.More {
			err = later
		}
	}
	return d, err
}

// lockReadyFrom is lockReady without the records before an offset.
func (st *State) lockReadyFrom(offset record.Offset, log Log, r *Request, d *Delivery) (err error) {
	var passed []*span
	for s := st.top(ready); s != nil && s.first < offset && len(passed) < maxPassed; s = st.top(ready) {
		passed = append(passed, heap.Pop(&st.heaps[ready]).(*span))
	}
	_, err = st.lockReady(log, r, d)
	for _, s := range passed {
		heap.Push(&st.heaps[ready], s)
	}
	return err
}

// lockReady fills an empty delivery. If a read fails, it also returns Stored.LocalStart.
func (st *State) lockReady(log Log, r *Request, d *Delivery) (localStart record.Offset, err error) {
	var previous *span
	for scanned := 0; d.Records < r.MaxRecords && !d.Full; {
		s, offset, room := st.top(ready), st.cursor, st.room(r)
		if s != nil {
			offset = s.first
		}
		if previous != nil && offset < previous.first { // Compaction has unblocked it, but the ranges must ascend.
			break
		}
		if st.counts[locked] >= st.options.MaxLocks || s == nil && room <= 0 {
			st.starved = true
			break
		}
		if d.More = s == nil && scanned-d.Bytes > maxScanBytes; d.More {
			break
		}
		switch stored, err := log.Read(offset); {
		case err != nil || stored.Batch == nil && stored.First == offset:
			return stored.LocalStart, err
		case stored.First > offset && s != nil: // Compaction has removed them.
			s = st.clip(s, offset, stored.First-1)
			st.countMissing(int64(s.size()), stored.Expired)
			st.finish(s)
		case stored.First > offset && stored.Expired:
			st.countMissing(st.moveCursor(stored.First), true)
		case stored.First > offset:
			st.passGap(log, stored.First)
		case s == nil:
			scanned += len(stored.Batch)
			if err := st.scan(log, &stored, room); err != nil {
				return 0, err
			}
		case d.Records >= st.company(s) || r.Continued && st.company(s) == 1:
			d.Full = true
		case d.addBatch(stored.Batch, r):
			log.Keep()
			previous = st.deliver(s, previous, stored.Batch, r, d)
		default:
			return 0, nil
		}
	}
	return 0, nil
}

// room returns by how many records the cursor may move.
func (st *State) room(r *Request) int {
	if r.Crowded {
		return st.options.MaxLocks - st.Pending()
	}
	return MaxPending - st.Pending()
}

// addBatch adds a batch unless the delivery has it. It reports false if there is no room for it.
func (d *Delivery) addBatch(batch record.Batch, r *Request) bool {
	if n := len(d.Batches); n > 0 && d.Batches[n-1].BaseOffset() == batch.BaseOffset() {
		return true
	}
	if d.Full = d.Bytes+len(batch) > r.MaxBytes && (d.Records > 0 || r.Continued); !d.Full {
		d.Batches, d.Bytes = append(d.Batches, batch), d.Bytes+len(batch)
	}
	return !d.Full
}

// deliver locks the records of s in a batch, and returns their span. It may join them to the previous one.
func (st *State) deliver(s, previous *span, batch record.Batch, r *Request, d *Delivery) *span {
	count := st.options.MaxLocks - st.counts[locked]
	if !r.WholeBatches {
		count = min(count, r.MaxRecords-d.Records)
	}
	company := st.company(s)
	s = st.clip(s, s.first, min(batch.LastOffset(), s.first+record.Offset(min(count, company-d.Records))-1))
	d.Records += s.size()
	d.Full = d.Records == company
	if s.lease = (lease{holder: r.Holder, durable: st.options.Renew && !r.Session}); company == 1 {
		st.isolate(s, r, d)
	}
	n := len(d.Ranges)
	adjacent := n > 0 && d.Ranges[n-1].Last+1 == s.first && d.Ranges[n-1].Deliveries == s.deliveries()+1
	if adjacent {
		d.Ranges[n-1].Last = s.last
	} else {
		d.Ranges = append(d.Ranges, Range{s.first, s.last, s.deliveries() + 1})
	}
	if !adjacent || s.key != 0 || previous.key != 0 || s.excuses != previous.excuses {
		st.lock(s)
		return s
	}
	st.settle(s)
	previous.last = s.last
	st.counts[locked] += s.size()
	st.touch(previous)
	return previous
}

// scan moves the cursor through a batch, past at most room records.
func (st *State) scan(log Log, stored *Stored, room int) error {
	batch := stored.Batch
	if batch.IsControl() || stored.Aborted {
		if st.moveCursor(batch.LastOffset() + 1); st.options.HoldsRetention { // Retention goes by the stored cursor.
			st.storeWithin(maxUnstoredSkip)
		}
		return nil
	}
	end := min(batch.LastOffset()+1, st.cursor+record.Offset(room))
	if len(st.ahead) > 0 {
		end = min(end, st.ahead[0])
	}
	filters := st.options.EventTypes != "" || stored.Events
	if !st.options.Delays && !st.options.KeyOrder && !filters && batch.RecordCount() == batch.LastOffsetDelta()+1 {
		st.add(&span{first: st.cursor, last: end - 1}, nil)
		st.moveCursor(end)
		return nil
	}
	var previous *span
	for r, err := range log.Records(batch) {
		if err != nil {
			return err
		}
		offset := batch.Offset(&r)
		if offset < st.cursor || offset >= end {
			continue
		}
		due, keyed := st.dueTime(&r), r.Key != nil && st.chains != nil
		switch eventType, _ := r.Header("ce_type"); {
		case !st.options.Delivers(eventType):
			st.totals.Skipped++
			st.storeWithin(maxUnstoredSkip)
		case previous != nil && previous.last+1 == offset && previous.due == due && previous.key == 0 && !keyed:
			previous.last++
			st.counts[previous.phase]++
		default:
			previous = &span{first: offset, last: offset, due: due}
			st.add(previous, r.Key)
		}
		if due != 0 && st.options.HoldsRetention { // The cleaner learns from the rows that the record is not due.
			st.storeWithin(maxUnstoredSkip)
		}
		st.passGap(log, offset)
		st.moveCursor(offset + 1)
	}
	st.passGap(log, end)
	return nil
}

// passGap moves the cursor past offsets without records, and counts those that may have had one.
func (st *State) passGap(log Log, end record.Offset) {
	if st.cursor < end {
		st.countMissing(st.moveCursor(min(end, log.RemovedBefore())), false)
		st.moveCursor(end)
	}
}

// add adds a span that was not pending. With a key, it must be a single record.
func (st *State) add(s *span, key []byte) {
	st.insert(s)
	st.chain(s, key)
	st.schedule(s)
}

// dueTime returns when a record is due, or 0 if it is now. A malformed header was stored before the
// topic had a queue with delays, and delays nothing.
func (st *State) dueTime(r *record.Record) int64 {
	if due, err := DeliverAt(r); st.options.Delays && err == nil && due > st.now.Date {
		return due
	}
	return 0
}
