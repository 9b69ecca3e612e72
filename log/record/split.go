package record

import (
	"encoding/binary"
	"slices"
)

// AppendSplit appends the records of b as uncompressed batches of about size bytes each, so that a reader of one
// record need not parse all others. It decompresses at most limit bytes. The parts keep the header of b, including
// its base offset and checksum, and each ends at its own last record. They are only for reading, and must not be stored.
func (c *Codecs) AppendSplit(dst []byte, b Batch, size, limit int) ([]byte, error) {
	var r Reader
	if err := c.Read(&r, b, limit); err != nil {
		return dst, err
	}
	dst = slices.Grow(dst, r.Left()+(r.Left()/size+1)*BatchHeaderBytes)
	for rest, count := r.buf, uint32(1); r.Next(); count++ {
		records := rest[:len(rest)-r.Left()]
		if len(records) < size && r.Left() > 0 {
			continue
		}
		start := len(dst)
		dst = append(append(dst, b[:BatchHeaderBytes]...), records...)
		part := Batch(dst[start:])
		binary.BigEndian.PutUint32(part[8:], uint32(len(part)-batchPrefixBytes))
		binary.BigEndian.PutUint16(part[21:], b.Attributes()&^attributeCodec)
		binary.BigEndian.PutUint32(part[23:], uint32(r.Record.OffsetDelta))
		binary.BigEndian.PutUint32(part[57:], count)
		rest, count = rest[len(records):], 0
	}
	return dst, r.Err()
}
