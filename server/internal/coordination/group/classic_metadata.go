package group

import (
	"encoding/binary"

	"github.com/stela-db/stela/log/record"
)

// The metadata and assignments of the older protocol's consumers, which only its clients read and write: a version (i16), an array of
// topics, and the data of custom assignors. Numbers are big-endian; arrays and data have a length of i32, strings of i16.

// newestAssignment is the newest version of assignments. All have the same format.
const newestAssignment = 3

// A consumerDecoder reads such metadata. After the end of the input all values are zero, and failed is set.
type consumerDecoder struct {
	input  []byte
	failed bool
}

func (d *consumerDecoder) next(n int) []byte {
	if n < 0 || n > len(d.input) {
		d.failed, d.input = true, nil
		return nil
	}
	b := d.input[:n]
	d.input = d.input[n:]
	return b
}

func (d *consumerDecoder) int16() int16 {
	if b := d.next(2); b != nil {
		return int16(binary.BigEndian.Uint16(b))
	}
	return 0
}

func (d *consumerDecoder) int32() int32 {
	if b := d.next(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

// count reads the length of an array whose elements take at least size bytes.
func (d *consumerDecoder) count(size int) int {
	n := int(d.int32())
	if n > len(d.input)/size {
		d.failed, d.input = true, nil
		return 0
	}
	return max(n, 0)
}

// partitions reads an array of topics with their partitions. It leaves out what does not exist.
func (d *consumerDecoder) partitions(topics Topics) []record.Partition {
	var partitions []record.Partition
	for range d.count(6) {
		known := topics.Partitions(string(d.next(int(d.int16()))))
		for range d.count(4) {
			if index := d.int32(); index >= 0 && int(index) < len(known) {
				partitions = append(partitions, known[index])
			}
		}
	}
	return sortedPartitions(partitions)
}

// parseOwned reads the partitions that a joining member still has. Clients that give up everything first do not name any.
func parseOwned(metadata []byte, topics Topics) []record.Partition {
	d := consumerDecoder{input: metadata}
	if d.int16() < 1 {
		return nil
	}
	for range d.count(2) {
		d.next(int(d.int16()))
	}
	d.next(max(int(d.int32()), 0))
	return d.partitions(topics)
}

// parseAssignment reads a member's assignment. It is false if it is malformed, or has data of a custom assignor.
func parseAssignment(assignment []byte, topics Topics) ([]record.Partition, bool) {
	d := consumerDecoder{input: assignment}
	d.int16()
	partitions := d.partitions(topics)
	return partitions, !d.failed && (len(d.input) == 0 || d.int32() <= 0)
}

// appendAssignment appends sorted partitions as an assignment.
func appendAssignment(dst []byte, version int16, topics Topics, partitions []record.Partition) []byte {
	indexes := map[string][]int32{}
	var names []string
	for _, p := range partitions {
		topic, index, ok := topics.Find(p)
		if !ok {
			continue
		}
		if indexes[topic] == nil {
			names = append(names, topic)
		}
		indexes[topic] = append(indexes[topic], index)
	}
	dst = binary.BigEndian.AppendUint16(dst, uint16(min(max(version, 0), newestAssignment)))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(names)))
	for _, name := range names {
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(name)))
		dst = append(dst, name...)
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(indexes[name])))
		for _, index := range indexes[name] {
			dst = binary.BigEndian.AppendUint32(dst, uint32(index))
		}
	}
	return binary.BigEndian.AppendUint32(dst, 1<<32-1) // no data
}

// appendSubscription appends topics as the metadata of a member, in its first version.
func appendSubscription(dst []byte, topics []string) []byte {
	dst = binary.BigEndian.AppendUint32(append(dst, 0, 0), uint32(len(topics)))
	for _, topic := range topics {
		dst = append(binary.BigEndian.AppendUint16(dst, uint16(len(topic))), topic...)
	}
	return binary.BigEndian.AppendUint32(dst, 1<<32-1) // no data
}
