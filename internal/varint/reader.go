// Package varint reads variable-length integers and length-prefixed byte strings from the
// start of a slice. It allocates nothing and never panics, whatever the bytes are.
package varint

import "encoding/binary"

// A Reader reads values from the start of Buf and removes them. The first truncated or malformed value sets Invalid and
// empties Buf. All values after it are zero, so callers can check Invalid once, at the end.
type Reader struct {
	Buf     []byte
	Invalid bool
}

// Int reads a signed varint (zigzag).
func (r *Reader) Int() int64 {
	if len(r.Buf) > 0 && r.Buf[0] < 0x80 { // fast path: most are one byte long
		x := r.Buf[0]
		r.Buf = r.Buf[1:]
		return int64(x>>1) ^ -int64(x&1)
	}
	if len(r.Buf) > 1 && r.Buf[1] < 0x80 { // lengths up to 8 KiB, and the offsets in a large batch
		x := int64(r.Buf[0]&0x7f) | int64(r.Buf[1])<<7
		r.Buf = r.Buf[2:]
		return x>>1 ^ -(x & 1)
	}
	x, n := binary.Varint(r.Buf)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.Buf = r.Buf[n:]
	return x
}

// Uint reads an unsigned varint.
func (r *Reader) Uint() uint64 {
	x, n := binary.Uvarint(r.Buf)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.Buf = r.Buf[n:]
	return x
}

// Bytes reads a byte string that is prefixed with its length as a signed varint; -1 stands for nil. The result shares
// the memory of Buf.
func (r *Reader) Bytes() []byte {
	n := r.Int()
	if n == -1 {
		return nil
	}
	if n < 0 || n > int64(len(r.Buf)) {
		r.fail()
		return nil
	}
	b := r.Buf[:n:n]
	r.Buf = r.Buf[n:]
	return b
}

// Next returns the next n bytes. The result shares the memory of Buf.
func (r *Reader) Next(n int) []byte {
	if n < 0 || n > len(r.Buf) {
		r.fail()
		return nil
	}
	b := r.Buf[:n:n]
	r.Buf = r.Buf[n:]
	return b
}

func (r *Reader) fail() { r.Invalid, r.Buf = true, nil }
