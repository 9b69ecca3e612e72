package record

import (
	"fmt"
	"iter"
	"slices"

	"github.com/stela-db/stela/internal/varint"
)

// MaxHeaderCount bounds the headers of one record.
const MaxHeaderCount = 1 << 16

const (
	// minRecordBytes is the size of the smallest record: seven varints of one byte.
	minRecordBytes = 7
	// minHeaderBytes is the size of the smallest header: two lengths.
	minHeaderBytes = 2
)

// A Record is one record of a batch. Its slices alias the bytes it was parsed from.
type Record struct {
	// OffsetDelta is the record's offset minus the batch's base offset.
	OffsetDelta int32
	// TimestampDelta is the record's time minus the batch's base timestamp, in milliseconds. It is
	// undefined when the broker set the time; see Batch.Timestamp.
	TimestampDelta int64
	// Key and Value are nil for null, which differs from empty.
	Key, Value []byte
	Headers    []Header
}

// A Header is a header of a record. Value is nil for null.
type Header struct {
	Key, Value []byte
}

// Header returns the value of the last header with that name.
func (r *Record) Header(name string) ([]byte, bool) {
	for _, h := range slices.Backward(r.Headers) {
		if string(h.Key) == name {
			return h.Value, true
		}
	}
	return nil, false
}

// Offset returns the offset of r, a record of b.
func (b Batch) Offset(r *Record) Offset { return b.BaseOffset() + Offset(r.OffsetDelta) }

// Timestamp returns the time of r, a record of b, in milliseconds since 1970.
func (b Batch) Timestamp(r *Record) int64 {
	if b.IsLogAppendTime() {
		return b.MaxTimestamp()
	}
	return b.BaseTimestamp() + r.TimestampDelta
}

// A Reader iterates over the records of a batch without allocating for each record. Initialize it with
// Codecs.Read, call Next until it returns false, then check Err.
type Reader struct {
	// Record is the current record. Key, Value and the headers' bytes stay valid as long as the batch's
	// memory or, if it was compressed, the decompressed copy. The Headers slice is reused by Next.
	Record Record

	buf             []byte
	next            int32 // number of records read
	count           int32 // according to the batch header
	lastOffsetDelta int32 // according to the batch header
	err             error
}

// Read initializes r with the records of b, decompressing at most limit bytes. Its error wraps ErrCorrupt or ErrTooLarge.
func (c *Codecs) Read(r *Reader, b Batch, limit int) error { return c.read(r, b, limit, nil) }

// read decompresses into buffer if that is large enough.
func (c *Codecs) read(r *Reader, b Batch, limit int, buffer []byte) error {
	data := b.Records()
	*r = Reader{Record: Record{OffsetDelta: -1, Headers: r.Record.Headers[:0]}, count: b.RecordCount(), lastOffsetDelta: b.LastOffsetDelta()}
	if r.count < 0 || r.count > MaxRecordCount {
		return fmt.Errorf("batch header declares %d records, limit %d: %w", r.count, MaxRecordCount, ErrCorrupt)
	}
	if codec := b.Codec(); codec != CodecNone {
		var err error
		if data, err = c.Decompress(buffer[:0], codec, data, limit); err != nil {
			return err
		}
	} else if len(data) > limit {
		return tooLarge(codec, limit)
	}
	if int(r.count) > len(data)/minRecordBytes {
		return fmt.Errorf("batch header declares %d records in %d bytes: %w", r.count, len(data), ErrCorrupt)
	}
	r.buf = data
	return nil
}

// Next parses the next record. It returns false after the last record and after an error.
func (r *Reader) Next() bool {
	if r.next == r.count || r.err != nil {
		if len(r.buf) > 0 && r.err == nil {
			r.err = fmt.Errorf("%d bytes after the last record: %w", len(r.buf), ErrCorrupt)
		}
		return false
	}
	last := r.Record.OffsetDelta
	var err error
	if r.buf, err = nextRecord(&r.Record, r.buf); err == nil && (r.Record.OffsetDelta <= last || r.Record.OffsetDelta > r.lastOffsetDelta) {
		err = fmt.Errorf("offset delta %d after %d, last %d: %w", r.Record.OffsetDelta, last, r.lastOffsetDelta, ErrCorrupt)
	}
	if err != nil {
		r.err = fmt.Errorf("record %d: %w", r.next, err)
		return false
	}
	r.next++
	return true
}

// Left returns the size of the records after the current one.
func (r *Reader) Left() int { return len(r.buf) }

// Err returns the error that stopped Next, which wraps ErrCorrupt, or nil after the last record.
func (r *Reader) Err() error { return r.err }

// Records yields the records of b in order, decompressing at most limit bytes. An error is yielded last,
// with a zero Record, and wraps ErrCorrupt or ErrTooLarge. The lifetime of a record's bytes is that of
// Reader.Record.
//
// It checks that all lengths and counts are valid, that offset deltas ascend up to LastOffsetDelta, and that
// the batch holds exactly as many records as its header declares, at most MaxRecordCount.
func (c *Codecs) Records(b Batch, limit int) iter.Seq2[Record, error] {
	return c.records(b, limit, false)
}

// BorrowRecords is Records for a caller that keeps no bytes beyond its loop. Later calls reuse the decompressed copy,
// because allocating it takes as long as decompressing snappy.
func (c *Codecs) BorrowRecords(b Batch, limit int) iter.Seq2[Record, error] {
	return c.records(b, limit, b.Codec() != CodecNone)
}

func (c *Codecs) records(b Batch, limit int, reusesCopy bool) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		var r Reader
		var buffer []byte
		if reusesCopy {
			buffer, _ = c.copies.Get().([]byte)
		}
		if err := c.read(&r, b, limit, buffer); err != nil {
			yield(Record{}, err)
			return
		}
		if reusesCopy && cap(r.buf) <= maxPooledCopy {
			defer c.copies.Put(r.buf) //nolint:staticcheck // The slice's header is small beside its bytes.
		}
		for r.Next() {
			if !yield(r.Record, nil) {
				return
			}
		}
		if err := r.Err(); err != nil {
			yield(Record{}, err)
		}
	}
}

// nextRecord parses the first record of b into r and returns the remaining bytes.
func nextRecord(r *Record, b []byte) ([]byte, error) {
	body := varint.Reader{Buf: b}
	size := body.Int()
	if body.Invalid || size < minRecordBytes-1 || size > int64(len(body.Buf)) {
		return nil, fmt.Errorf("record of %d bytes in %d: %w", size, len(b), ErrCorrupt)
	}
	remaining := body.Buf[size:]
	body.Buf = body.Buf[1:size:size] // skip the unused attributes
	r.TimestampDelta = body.Int()
	offset := body.Int()
	r.OffsetDelta = int32(offset)
	r.Key = body.Bytes()
	r.Value = body.Bytes()
	headers := body.Int()
	if body.Invalid || int64(r.OffsetDelta) != offset || headers < 0 || headers > int64(min(MaxHeaderCount, len(body.Buf)/minHeaderBytes)) {
		return nil, fmt.Errorf("offset delta %d, %d headers in %d bytes: %w", offset, headers, len(body.Buf), ErrCorrupt)
	}
	r.Headers = r.Headers[:0]
	for range headers {
		h := Header{Key: body.Bytes(), Value: body.Bytes()}
		if body.Invalid || h.Key == nil {
			return nil, fmt.Errorf("header without a key or beyond the record: %w", ErrCorrupt)
		}
		r.Headers = append(r.Headers, h)
	}
	if len(body.Buf) > 0 {
		return nil, fmt.Errorf("%d bytes after the headers: %w", len(body.Buf), ErrCorrupt)
	}
	return remaining, nil
}
