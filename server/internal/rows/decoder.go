package rows

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/internal/varint"
	"github.com/stela-db/stela/log/record"
)

// AppendString appends s, prefixed with its length in bytes.
func AppendString[T string | []byte](dst []byte, s T) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s)))
	return append(dst, s...)
}

// AppendBool appends a byte that is 1 or 0.
func AppendBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// A Decoder reads numbers and strings from the start of a slice. After the first error, which it keeps, all values
// are zero.
type Decoder struct {
	name   string
	reader varint.Reader
	err    error
}

// NewDecoder returns a Decoder for b. Error messages start with what. The slices that it returns share b's memory.
func NewDecoder(what string, b []byte) Decoder {
	return Decoder{name: what, reader: varint.Reader{Buf: b}}
}

// Fail sets the error, unless there is one already.
func (d *Decoder) Fail(reason string) { d.fail(reason, len(d.reader.Buf)) }

func (d *Decoder) fail(reason string, remaining int) {
	if d.err == nil {
		d.err = fmt.Errorf("%s: %s with %d bytes left: %w", d.name, reason, remaining, record.ErrCorrupt)
	}
	d.reader.Buf = nil
}

// Err returns the first error so far.
func (d *Decoder) Err() error { return d.err }

// Remaining returns the bytes that have not been read.
func (d *Decoder) Remaining() []byte { return d.reader.Buf }

// Byte reads one byte.
func (d *Decoder) Byte() byte {
	if b := d.Bytes(1); b != nil {
		return b[0]
	}
	return 0
}

// Uint reads an unsigned varint.
func (d *Decoder) Uint() uint64 {
	remaining := len(d.reader.Buf)
	v := d.reader.Uint()
	if d.reader.Invalid {
		d.fail("malformed number", remaining)
	}
	return v
}

// Int reads a signed varint.
func (d *Decoder) Int() int64 {
	remaining := len(d.reader.Buf)
	v := d.reader.Int()
	if d.reader.Invalid {
		d.fail("malformed number", remaining)
	}
	return v
}

// Number reads an unsigned varint that is at most limit.
func (d *Decoder) Number(limit uint64) uint64 {
	v := d.Uint()
	if v > limit {
		d.Fail(fmt.Sprintf("number %d above the limit of %d", v, limit))
		return 0
	}
	return v
}

// Count reads the number of elements that follow. Each takes at least size bytes: a count for which there are
// not enough bytes left is an error, so the caller may allocate memory for all elements.
func (d *Decoder) Count(size int) int {
	return int(d.Number(uint64(len(d.reader.Buf) / size)))
}

// Bytes reads n bytes.
func (d *Decoder) Bytes(n int) []byte {
	if n > len(d.reader.Buf) {
		d.Fail(fmt.Sprintf("%d bytes wanted", n))
		return nil
	}
	return d.reader.Next(n)
}

// String reads a string that is prefixed with its length.
func (d *Decoder) String() string { return string(d.Bytes(d.Count(1))) }

// Finish returns the first error, or an error if bytes are left.
func (d *Decoder) Finish() error {
	if d.err == nil && len(d.reader.Buf) > 0 {
		d.Fail("unexpected data at the end")
	}
	return d.err
}
