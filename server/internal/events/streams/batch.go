package streams

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// removeCopiedHeader is the remedy for a stream processor whose output has inherited an expected version.
const removeCopiedHeader = "remove the header if it was copied from another record, as Kafka Streams does"

// A Batch is what the records of one record batch mean for streams.
type Batch struct {
	// VersionBytes is what the versions and tags of the records take in an entry at most.
	VersionBytes int
	// Conditional says that a record's header names an expected version.
	Conditional bool
	// Misplaced is set when a key belongs to another partition, for those who must choose the right one.
	Misplaced *apierr.Rejection

	// FirstVersion is the version of the first record, of an append to one stream that was checked.
	FirstVersion int64
	// Duplicate says that all records were stored before.
	Duplicate bool
	// ConflictRecord is, after a conflict, the first record of the key whose stream is at another version.
	ConflictRecord int32
	// IndexTags says that the topic has eventstore.tags. Set it before the first Add.
	IndexTags bool
	// NoRetry says that an error would lose the batch, so Check does without stored events that it cannot read.
	// Call LoadDigests first.
	NoRetry bool

	partition  int32           // of the topic, that the batch was sent to
	partitions int             // of the topic
	idempotent bool            // the producer numbers its batches, so that each has to stay where it was sent
	appendOne  bool            // the request appends to one stream: all of its events or none
	atomic     *Atomic         // the request appends to several streams, all events or none
	copied     bool            // see record.Batch.Copy
	seen       record.Offset   // the condition of a copy
	hashes     []index.TagHash // of the types and tags of all records

	records    []batchRecord
	groups     []streamGroup
	byKey      map[string]int // group by key, once there are several groups
	count      int            // of the batch's records, with those that belong to no stream
	identified int            // of its records have an event's id
	checksum   uint32         // of the records' bytes, when only some of them have an id; else 0
	exact      uint32         // the same, and of the time that the records' times count from

	digests map[record.Offset]digest // see LoadDigests

	// Room for the one record that most have.
	firstRecord [1]batchRecord
	firstGroup  [1]streamGroup
	firstIndex  [1]int32
}

// A batchRecord is a record that belongs to a stream.
type batchRecord struct {
	delta int32 // its offset in the batch
	group int32
	id    EventID
	digest

	// What the sequencer found.
	stored   bool        // the stream has the event already
	original recentEvent // where, if stored
	isRepeat bool        // the batch itself has the event before

	hashes uint8 // how many of Batch.hashes are this record's
}

// A streamGroup is the records of one key.
type streamGroup struct {
	key      []byte
	expected Expected
	records  []int32 // indexes in Batch.records

	state       *streamState // the sequencer's
	previousPin uint64       // that of state before this batch
}

// NewBatch returns the streams of a batch, without records yet, that was sent to a partition of a topic with that many.
func NewBatch(batch record.Batch, partition int32, partitions int) *Batch {
	b := &Batch{partition: partition, partitions: partitions, count: int(batch.RecordCount()), idempotent: batch.ProducerID() >= 0}
	b.seen, b.copied = batch.Copy()
	b.records, b.groups = b.firstRecord[:0], b.firstGroup[:0]
	return b
}

// Add adds the i-th record of the batch, which has a key.
func (b *Batch) Add(i int, r *record.Record) *apierr.Rejection {
	if len(r.Key) > MaxKeyBytes {
		return apierr.RejectRecord(i, fmt.Sprintf("key of %d bytes, limit %d", len(r.Key), MaxKeyBytes), apierr.ErrPolicyViolation)
	}
	if right := PartitionFor(r.Key, b.partitions); right != b.partition && (b.idempotent || b.Misplaced == nil) {
		misplaced := apierr.RejectRecord(i, fmt.Sprintf("key %q is of partition %d, not %d: set the producer's partitioner to murmur2 (librdkafka: partitioner=murmur2_random)",
			r.Key, right, b.partition), apierr.ErrPolicyViolation)
		if b.idempotent || b.copied {
			return misplaced
		}
		b.Misplaced = misplaced
	}
	id, source := EventIdentity(r)
	sums := digest{source: hashSource(source)}
	if len(id) > 0 {
		b.identified++
		sums.content = hashContent(r)
	}
	if len(id) > MaxEventIDBytes {
		return apierr.RejectRecord(i, fmt.Sprintf("event id of %d bytes, limit %d", len(id), MaxEventIDBytes), apierr.ErrPolicyViolation)
	}
	g, isNew := b.groupForKey(r.Key)
	if value, ok := r.Header(HeaderExpected); ok && !b.copied {
		expected, err := ParseExpected(string(value))
		switch {
		case err != nil:
			return apierr.RejectRecord(i, fmt.Sprintf("the header %s is %.40q; use any, none, exists or a version", HeaderExpected, value), apierr.ErrPolicyViolation)
		case isNew:
			b.groups[g].expected, b.Conditional = expected, true
		default:
			return apierr.RejectRecord(i, "only a key's first record in a batch may have the header "+HeaderExpected+"; "+removeCopiedHeader, apierr.ErrPolicyViolation)
		}
	}
	b.groups[g].records = append(b.groups[g].records, int32(len(b.records)))
	b.records = append(b.records, batchRecord{delta: r.OffsetDelta, group: int32(g), id: hashEventID(id), digest: sums})
	b.VersionBytes += len(r.Key) + maxVersionBytes
	if b.IndexTags {
		return b.addTags(i, r)
	}
	return nil
}

// Complete is called after the last Add. It copies the keys of a compressed batch, which would keep all that the batch was
// decompressed to in memory.
func (b *Batch) Complete(batch record.Batch) {
	if b.identified > 0 && b.identified < b.count {
		b.checksum = record.Castagnoli(0, batch.Records())
		b.exact = record.Castagnoli(b.checksum, binary.BigEndian.AppendUint64(nil, uint64(batch.BaseTimestamp())))
	}
	if batch.Codec() != record.CodecNone {
		b.CloneKeys()
	}
}

// CloneKeys makes the keys independent of the batch's memory.
func (b *Batch) CloneKeys() {
	for g := range b.groups {
		b.groups[g].key = bytes.Clone(b.groups[g].key)
	}
}

// ExpectOne sets the version at which the request expects the one stream of the batch. b may be nil.
func (b *Batch) ExpectOne(expected Expected) *apierr.Rejection {
	switch {
	case b == nil || len(b.groups) != 1 || len(b.records) != b.count:
		return &apierr.Rejection{Err: fmt.Errorf("a version is expected, but the records are not of one stream: %w", apierr.ErrInvalidRequest)}
	case !expected.Valid():
		return &apierr.Rejection{Err: fmt.Errorf("expected version %d: %w", int64(expected), apierr.ErrInvalidRequest)}
	case b.Conditional:
		return &apierr.Rejection{Err: fmt.Errorf("a version is expected by the request and by a record's header: %w", apierr.ErrPolicyViolation)}
	}
	b.groups[0].expected, b.appendOne = expected, true
	return nil
}

// isAppend reports whether the batch comes from an append instead of a Kafka producer.
func (b *Batch) isAppend() bool { return b.appendOne || b.atomic != nil }

// Key returns the key of the batch's first stream.
func (b *Batch) Key() []byte { return b.groups[0].key }

// groupForKey returns the group of a key, and whether it is new.
func (b *Batch) groupForKey(key []byte) (int, bool) {
	const few = 4
	if g, found := b.findGroup(key); found {
		return g, false
	}
	g := len(b.groups)
	group := streamGroup{key: key, expected: ExpectAny}
	if g == 0 {
		group.records = b.firstIndex[:0]
	}
	b.groups = append(b.groups, group)
	if b.byKey != nil {
		b.byKey[string(key)] = g
	} else if len(b.groups) > few {
		b.byKey = make(map[string]int, 2*len(b.groups))
		for i := range b.groups {
			b.byKey[string(b.groups[i].key)] = i
		}
	}
	return g, true
}

func (b *Batch) findGroup(key []byte) (g int, found bool) {
	if b.byKey != nil {
		g, found = b.byKey[string(key)]
		return g, found
	}
	for g := range b.groups {
		if string(b.groups[g].key) == string(key) {
			return g, true
		}
	}
	return 0, false
}
