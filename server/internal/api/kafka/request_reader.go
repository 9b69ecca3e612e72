package kafka

import (
	"encoding/binary"
	"fmt"
)

// requestReader decodes values from a request's body in memory. The first that is missing or invalid sets
// err, and all later ones are zero.
type requestReader struct {
	buf      []byte
	flexible bool
	err      error
}

func (r *requestReader) fail(format string, values ...any) {
	if r.err == nil {
		r.err = fmt.Errorf(format+": %w", append(values, errMalformed)...)
	}
	r.buf = nil
}

// next returns the next n bytes, or nil when there are fewer.
func (r *requestReader) next(n int) []byte {
	if n < 0 || n > len(r.buf) {
		r.fail("%d bytes wanted, %d left", n, len(r.buf))
		return nil
	}
	out := r.buf[:n:n]
	r.buf = r.buf[n:]
	return out
}

func (r *requestReader) int8() int8 {
	if b := r.next(1); b != nil {
		return int8(b[0])
	}
	return 0
}

func (r *requestReader) int16() int16 {
	if b := r.next(2); b != nil {
		return int16(binary.BigEndian.Uint16(b))
	}
	return 0
}

func (r *requestReader) int32() int32 {
	if b := r.next(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

func (r *requestReader) int64() int64 {
	if b := r.next(8); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

func (r *requestReader) uuid() (id [16]byte) {
	copy(id[:], r.next(len(id)))
	return id
}

// uvarint reads an unsigned varint of at most 32 bits.
func (r *requestReader) uvarint() uint32 {
	x, n := binary.Uvarint(r.buf[:min(len(r.buf), binary.MaxVarintLen32)])
	if n <= 0 || x > 1<<32-1 {
		r.fail("varint")
		return 0
	}
	r.buf = r.buf[n:]
	return uint32(x)
}

// stringLength reads the length of a string: -1 for null.
func (r *requestReader) stringLength() int {
	if r.flexible {
		n := int64(r.uvarint()) - 1
		if r.err == nil && n > maxStringBytes {
			r.fail("string of %d bytes", n)
		}
		return int(n)
	}
	return int(r.int16())
}

// maxStringBytes is the maximum of the 16-bit lengths that older versions use.
const maxStringBytes = 1<<15 - 1

// string reads a string that may not be null.
func (r *requestReader) string() []byte {
	n := r.stringLength()
	if r.err == nil && n < 0 {
		r.fail("null where a string must be")
	}
	return r.next(max(n, 0))
}

// count reads the length of an array whose elements have at least minBytes each: -1 for null.
func (r *requestReader) count(minBytes int) int {
	var n int64
	if r.flexible {
		n = int64(r.uvarint()) - 1
	} else {
		n = int64(r.int32())
	}
	if r.err == nil && (n < -1 || n > int64(len(r.buf)/minBytes)) {
		r.fail("array of %d elements in %d bytes", n, len(r.buf))
		return 0
	}
	return int(n)
}

// tags reads the tagged fields at the end of a structure, which only flexible versions have, and calls visit
// for each. visit may be nil.
func (r *requestReader) tags(visit func(tag uint32, value []byte)) {
	if !r.flexible {
		return
	}
	count := r.uvarint()
	if count > maxTags {
		r.fail("%d tags, limit %d", count, maxTags)
		return
	}
	last := int64(-1)
	for range count {
		tag, size := r.uvarint(), r.uvarint()
		if r.err == nil && (int64(tag) <= last || size > maxTagBytes) {
			r.fail("tag %d of %d bytes after tag %d", tag, size, last)
		}
		value := r.next(int(size))
		if r.err != nil {
			return
		}
		last = int64(tag)
		if visit != nil {
			visit(tag, value)
		}
	}
}

// checkTrailing fails when more than maxTrailing bytes are left.
func (r *requestReader) checkTrailing() {
	if r.err == nil && len(r.buf) > maxTrailing {
		r.fail("%d bytes after the last field", len(r.buf))
	}
}

// header is the header of a request.
type header struct {
	key         int16
	version     int16
	correlation int32
	clientID    string
}

// headerBytes is the size of the fields that are in the header of every version.
const headerBytes = 8

// parseHeaderStart parses the fields that every version has, even an unknown one.
func parseHeaderStart(b []byte) header {
	return header{
		key:         int16(binary.BigEndian.Uint16(b)),
		version:     int16(binary.BigEndian.Uint16(b[2:])),
		correlation: int32(binary.BigEndian.Uint32(b[4:])),
	}
}

// clientID reads the rest of the header: the client id, whose length is never compact, and the tagged fields.
func (r *requestReader) clientID() (clientID string) {
	n := r.int16()
	if r.err == nil && n < -1 {
		r.fail("client id of %d bytes", n)
	}
	clientID = string(r.next(max(int(n), 0)))
	r.tags(nil)
	return clientID
}
