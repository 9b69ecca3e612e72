package broker

import (
	"errors"
	"iter"

	"github.com/stela-db/stela/log/record"
)

// maxOrdinaryBytes is the size above which the readers of a node decompress only one batch at a time.
const maxOrdinaryBytes = 8 << 20

// A decompressor reads the records of batches. The size of a compressed batch does not tell how much memory its records take, so
// only twice as many as there are processors are read at a time.
type decompressor struct {
	codecs    record.Codecs
	semaphore chan struct{}
	largeTurn chan struct{} // has an element while borrowRecords reads a batch above maxOrdinaryBytes
	limit     int           // of what one batch may hold when decompressed
}

// records yields the records of a batch, as Codecs.Records does.
func (d *decompressor) records(batch record.Batch) iter.Seq2[record.Record, error] {
	return d.inTurn(batch, d.codecs.Records(batch, d.limit))
}

// borrowRecords is records for the readers of clients, who keep no bytes beyond the loop and read no other batch within it.
// Any number of them may ask for a huge batch at once, so they take turns at those.
func (d *decompressor) borrowRecords(batch record.Batch) iter.Seq2[record.Record, error] {
	if batch.Codec() == record.CodecNone {
		return d.codecs.BorrowRecords(batch, d.limit)
	}
	return func(yield func(record.Record, error) bool) {
		isLarge := false
		for r, err := range d.inTurn(batch, d.codecs.BorrowRecords(batch, min(d.limit, maxOrdinaryBytes))) {
			isLarge = errors.Is(err, record.ErrTooLarge) // That error comes before any record.
			if !isLarge && !yield(r, err) {
				return
			}
		}
		if isLarge {
			d.largeTurn <- struct{}{}
			defer func() { <-d.largeTurn }()
			d.codecs.BorrowRecords(batch, d.limit)(yield)
		}
	}
}

func (d *decompressor) inTurn(batch record.Batch, records iter.Seq2[record.Record, error]) iter.Seq2[record.Record, error] {
	if batch.Codec() == record.CodecNone {
		return records
	}
	return func(yield func(record.Record, error) bool) {
		d.semaphore <- struct{}{}
		defer func() { <-d.semaphore }()
		records(yield)
	}
}

// beginRead begins to read the records of a batch; endRead has to follow. Unlike records it allocates nothing, unless the
// batch is compressed.
func (d *decompressor) beginRead(r *record.Reader, batch record.Batch) error {
	if batch.Codec() != record.CodecNone {
		d.semaphore <- struct{}{}
	}
	return d.codecs.Read(r, batch, d.limit)
}

// endRead ends what beginRead began, also when that failed.
func (d *decompressor) endRead(r *record.Reader, batch record.Batch) {
	if batch.Codec() != record.CodecNone {
		*r = record.Reader{} // or it would keep what was decompressed while its owner waits
		<-d.semaphore
	}
}
