package cleaner

import (
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

const (
	// largeBatch is the size from which a batch that loses nothing is copied as it is. Smaller ones are joined.
	largeBatch = 4 << 10
	// joinedBytes is the size of joined batches before compression.
	joinedBytes = 64 << 10
)

// A rewriter gathers what is left of consecutive runs and writes it in entries of about MaxEntryBytes.
type rewriter struct {
	pass   *compactionPass
	writer *writer

	next      Rewrite
	lastBatch int  // where the last one of next begins
	dropped   bool // a record of them goes

	builder *record.Builder
	base    record.Offset // of the builder's first record
}

func newRewriter(p *compactionPass) *rewriter {
	return &rewriter{pass: p, writer: p.writer, builder: record.NewBuilder()}
}

// add adds a run, without the records that are not live. stored is nil if none is.
func (w *rewriter) add(run *index.Run, stored []byte) error {
	if w.next.Count > 0 && w.next.Last.Last+1 != run.First {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if len(w.next.Batches) > 0 && len(w.next.Batches)+len(stored) > 2*w.writer.config.MaxEntryBytes {
		if err := w.flush(); err != nil {
			return err
		}
	}
	w.dropped = w.dropped || stored == nil
	for len(stored) > 0 {
		batch, rest, err := record.NextBatch(stored)
		if err == nil {
			err = w.addBatch(batch)
		}
		if err != nil {
			return err
		}
		stored = rest
	}
	w.next.Extend(run)
	if len(w.next.Batches)+w.builder.Bytes() >= w.writer.config.MaxEntryBytes {
		return w.flush()
	}
	return nil
}

// addBatch adds the live records of a batch. What is left of a committed transaction needs no marker any more.
func (w *rewriter) addBatch(batch record.Batch) error {
	switch {
	case batch.IsControl() && w.pass.keepsMarker(batch.BaseOffset()):
		if err := w.closeBatch(0); err != nil {
			return err
		}
		w.lastBatch = len(w.next.Batches)
		w.next.Batches = append(w.next.Batches, batch...)
		return nil
	case batch.IsControl(), w.pass.transactions.isAborted(batch):
		w.dropped = true
		return nil
	}
	alone := len(batch) >= largeBatch || batch.IsLogAppendTime()
	if alone || w.builder.Codec != batch.Codec() || w.builder.Bytes() >= joinedBytes || batch.LastOffset()-w.base > maxOffsetDelta {
		if err := w.closeBatch(0); err != nil {
			return err
		}
	}
	w.builder.Codec = batch.Codec()
	removed := 0
	for r, err := range w.writer.config.Records(batch) {
		if err != nil {
			return err
		}
		offset := batch.Offset(&r)
		if !w.pass.isLive(offset, &r) {
			removed++
			continue
		}
		if w.builder.Count() == 0 {
			w.base = offset
		}
		w.builder.AddAt(int32(offset-w.base), batch.Timestamp(&r), r.Key, r.Value, r.Headers)
		w.pass.kept++
	}
	w.dropped = w.dropped || removed > 0
	if !alone {
		return nil
	}
	if removed == 0 {
		w.builder.Reset()
		w.lastBatch = len(w.next.Batches)
		w.next.Batches = append(w.next.Batches, batch...)
		return nil
	}
	appendTime := int64(0)
	if batch.IsLogAppendTime() {
		appendTime = batch.MaxTimestamp()
	}
	return w.closeBatch(appendTime)
}

// closeBatch makes a batch of the records in the builder. appendTime is the time at which the broker appended them, 0 if the
// producer set their times.
func (w *rewriter) closeBatch(appendTime int64) error {
	if w.builder.Count() == 0 {
		return nil
	}
	w.lastBatch = len(w.next.Batches)
	var err error
	if w.next.Batches, err = w.builder.AppendBatch(w.next.Batches, w.writer.config.Codecs); err != nil {
		return err
	}
	batch := record.Batch(w.next.Batches[w.lastBatch:])
	if appendTime > 0 {
		batch.StampLogAppendTime(appendTime)
	}
	batch.Stamp(w.base, 0) // the sequencer sets the epoch
	w.builder.Reset()
	return nil
}

// flush writes an entry, unless the runs can stay as they are. When nothing is left of them, they are replaced together with
// the next ones.
func (w *rewriter) flush() error {
	if err := w.closeBatch(0); err != nil {
		return err
	}
	if len(w.next.Batches) == 0 {
		return nil
	}
	if w.dropped || w.next.Count >= mergedRuns {
		w.extendLast(w.next.Last.Last)
		if err := w.pass.checkNotHeld(); err != nil {
			return err
		}
		if err := w.writer.rewrite(&w.next, w.pass.options); err != nil {
			return err
		}
	}
	w.next, w.dropped = Rewrite{Batches: w.next.Batches[:0]}, false
	return nil
}

// extendLast has the last batch end at an offset, so that a consumer that has read it goes on after the records that are gone.
func (w *rewriter) extendLast(last record.Offset) {
	batch := record.Batch(w.next.Batches[w.lastBatch:])
	last = w.pass.transactions.endBefore(batch.LastOffset(), last)
	if delta := last - batch.BaseOffset(); delta != record.Offset(batch.LastOffsetDelta()) && delta <= maxOffsetDelta {
		batch.SetLastOffsetDelta(int32(delta))
	}
}
