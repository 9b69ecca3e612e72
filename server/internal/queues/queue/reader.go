package queue

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// A reader implements delivery.Log for the turns of one request. It reads a chunk of batches at a
// time, and holds on only to the chunks that contain a delivered batch. It never waits for the tier,
// because acknowledgements need the same turn.
type reader struct {
	ctx    context.Context
	broker *broker.Broker
	memory broker.FetchMemory // may be nil
	gate   coldGate

	active *active
	bytes  int // to read at once

	chunk    *broker.FetchResult // nil if there is none
	slices   [][]byte            // of the chunk, without the batches that were passed
	from     record.Offset       // the lowest offset that slices can serve
	keep     bool
	kept     []*broker.FetchResult
	reserved int // for the chunk
	spare    int // reserved for chunks that were not kept
}

// begin turns to the partition of a state.
func (r *reader) begin(a *active, bytes int) {
	r.dropChunk()
	r.active, r.bytes = a, max(bytes, 1)
}

func (r *reader) Read(offset record.Offset) (delivery.Stored, error) {
	if offset >= r.active.end {
		return delivery.Stored{First: offset}, nil
	}
	if r.chunk == nil || offset < r.from || offset >= r.chunk.Partitions[0].Next {
		readAhead := true
		if p := r.active.partition; p.Topic().Options.Tiered {
			if start, err := p.LocalStart(); err == nil && offset < start { // The fetch reports an error.
				var ok bool
				if ok, readAhead = r.gate.admit(p, r.keep); !ok {
					return r.fail(apierr.ErrLoading)
				}
			}
		}
		r.dropChunk()
		r.chunk = r.broker.Fetch(r.ctx, &broker.FetchRequest{
			MaxBytes: r.bytes, Committed: r.active.options.ReadCommitted, Memory: r, NoColdReadAhead: !readAhead,
			Partitions: []broker.FetchPartition{{Partition: r.active.partition, Offset: offset, MaxBytes: r.bytes, LeaderEpoch: -1}},
		})
		r.slices = r.chunk.Partitions[0].Batches
	}
	got := &r.chunk.Partitions[0]
	if r.from = offset; got.Err != nil {
		got.Next = 0
		if errors.Is(got.Err, apierr.ErrOffsetOutOfRange) && offset < got.LogStartOffset { // Retention has just passed it.
			return delivery.Stored{First: got.LogStartOffset, Expired: true}, nil
		}
		return r.fail(got.Err)
	}
	for len(r.slices) > 0 {
		batch, rest, err := record.NextBatch(r.slices[0])
		if err != nil {
			return delivery.Stored{}, errors.Join(apierr.ErrStorage, err)
		}
		if batch.LastOffset() >= offset {
			return delivery.Stored{
				First: max(offset, batch.BaseOffset()), Batch: batch, Aborted: isAborted(batch, got.Aborted),
				Events: r.active.partition.Topic().Options.EventStore,
			}, nil
		}
		if r.slices[0] = rest; len(rest) == 0 {
			r.slices = r.slices[1:]
		}
	}
	if got.Loading && offset >= got.Next {
		return r.fail(apierr.ErrLoading)
	}
	return delivery.Stored{First: max(offset, got.Next)}, nil
}

func (r *reader) fail(err error) (delivery.Stored, error) {
	start, _ := r.active.partition.LocalStart() // The read's error says more.
	return delivery.Stored{LocalStart: start}, err
}

func isAborted(batch record.Batch, aborted []broker.AbortedTransaction) bool {
	return batch.IsTransactional() && slices.ContainsFunc(aborted, func(t broker.AbortedTransaction) bool {
		return t.ProducerID == batch.ProducerID() && t.First <= batch.BaseOffset() && batch.BaseOffset() <= t.Last
	})
}

func (r *reader) Keep() { r.keep = true }

func (r *reader) RemovedBefore() record.Offset { return r.active.partition.RemovedBefore() }

func (r *reader) Records(batch record.Batch) iter.Seq2[record.Record, error] {
	return r.broker.Records(batch)
}

// Reserve implements broker.FetchMemory. It reuses what was reserved for skipped chunks.
func (r *reader) Reserve(bytes int) bool {
	if missing := bytes - r.spare; missing > 0 && r.memory != nil && !r.memory.Reserve(missing) {
		return false
	}
	r.spare, r.reserved = max(0, r.spare-bytes), r.reserved+bytes
	return true
}

// GiveBack implements broker.FetchMemory.
func (r *reader) GiveBack() {
	if r.release(); r.memory != nil {
		r.memory.GiveBack()
	}
}

func (r *reader) dropChunk() {
	if r.keep {
		r.kept = append(r.kept, r.chunk)
	} else if r.chunk != nil {
		r.chunk.Release()
		r.spare += r.reserved
	}
	r.chunk, r.keep, r.reserved = nil, false, 0
}

// release ends the use of all batches.
func (r *reader) release() {
	r.dropChunk()
	for _, chunk := range r.kept {
		chunk.Release()
	}
	r.kept, r.spare = nil, 0
}

// minExcerptBytes is the size of a batch from which it pays to leave out records.
const minExcerptBytes = 4 << 10

// excerpt replaces the batches of which at most half the records are delivered by copies with only
// those records. Each retry would otherwise send its whole batch again.
func (r *reader) excerpt(d *delivery.Delivery) {
	ranges := d.Ranges
	for i, batch := range d.Batches {
		for ranges[0].Last < batch.BaseOffset() {
			ranges = ranges[1:]
		}
		delivered := record.Offset(0)
		for j := 0; j < len(ranges) && ranges[j].First <= batch.LastOffset(); j++ {
			delivered += min(ranges[j].Last, batch.LastOffset()) - max(ranges[j].First, batch.BaseOffset()) + 1
		}
		if len(batch) < minExcerptBytes || 2*delivered > record.Offset(batch.RecordCount()) {
			continue
		}
		if shorter := r.copyRecords(batch, ranges); shorter != nil {
			d.Batches[i], d.Bytes = shorter, d.Bytes-len(batch)+len(shorter)
		}
	}
}

// copyRecords returns a batch with the records in ranges, or nil if it would not be shorter.
func (r *reader) copyRecords(batch record.Batch, ranges []delivery.Range) record.Batch {
	builder := record.NewBuilder()
	for found, err := range r.Records(batch) {
		if err != nil || builder.Bytes() >= len(batch) {
			return nil
		}
		offset := batch.Offset(&found)
		for len(ranges) > 0 && ranges[0].Last < offset {
			ranges = ranges[1:]
		}
		if len(ranges) == 0 {
			break
		}
		if offset >= ranges[0].First {
			builder.AddAt(found.OffsetDelta, batch.Timestamp(&found), found.Key, found.Value, found.Headers)
		}
	}
	if builder.Count() == 0 || builder.Bytes() >= len(batch) {
		return nil
	}
	built, err := builder.AppendBatch(make([]byte, 0, builder.Bytes()), nil)
	if err != nil {
		return nil
	}
	shorter := record.Batch(built)
	if shorter.Stamp(batch.BaseOffset(), batch.LeaderEpoch()); batch.IsLogAppendTime() {
		shorter.StampLogAppendTime(batch.MaxTimestamp())
	}
	return shorter
}
