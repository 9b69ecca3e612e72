package record

import "encoding/binary"

const (
	// PlacementTag is the tagged field of a Produce request's partition that holds a Placement.
	PlacementTag = 21334
	// PlacementBytes is the size of an encoded Placement.
	PlacementBytes = 32
	// PlacementFeature is finalized in ApiVersions once a cluster accepts placed batches.
	PlacementFeature = "stela.copy.version"
	// MaxPlacedOffset leaves room for all records that can ever follow a placed batch.
	MaxPlacedOffset Offset = 1 << 62
)

// A Placement asks a closed topic to store a batch at the batch's own offsets. The offsets between End
// and the batch stay empty. A batch without records only moves the end to its base offset.
type Placement struct {
	// Topic keeps the batch out of a later topic with the same name.
	Topic TopicID
	// End is where the partition must end, or else the batch is rejected.
	End Offset
	// Start, unless it is 0, becomes the log start. It must not exceed End.
	Start Offset
}

// Append appends the fields in their order, with big-endian numbers.
func (p Placement) Append(dst []byte) []byte {
	dst = append(dst, p.Topic[:]...)
	dst = binary.BigEndian.AppendUint64(dst, uint64(p.End))
	return binary.BigEndian.AppendUint64(dst, uint64(p.Start))
}

// ParsePlacement decodes what Append has encoded.
func ParsePlacement(b [PlacementBytes]byte) Placement {
	return Placement{Topic: TopicID(b[:16]), End: Offset(binary.BigEndian.Uint64(b[16:])), Start: Offset(binary.BigEndian.Uint64(b[24:]))}
}

// EmptyBatch returns a batch without records, for a Placement. It is never stored.
func EmptyBatch(base Offset) Batch {
	b := make(Batch, BatchHeaderBytes)
	binary.BigEndian.PutUint32(b[8:], BatchHeaderBytes-batchPrefixBytes)
	b[16] = 2
	b.Stamp(base, -1)
	b.Detach()
	return b
}

// Detach removes all that ties a batch to the cluster that stored it: its producer, its transaction and
// the mark of Kafka's cleaner. It updates the CRC.
func (b Batch) Detach() {
	binary.BigEndian.PutUint16(b[21:], b.Attributes()&(attributeCodec|attributeLogAppendTime))
	for i := 43; i < 57; i++ { // The producer's id, epoch and sequence all become -1.
		b[i] = 0xff
	}
	b.SetCRC()
}

// MarkCopy makes the batch a copy whose condition is its base offset; see Batch.Copy.
func (b Batch) MarkCopy() { b.Stamp(b.BaseOffset(), copyEpoch) }
