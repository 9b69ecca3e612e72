package erasure

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/tags"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

const headerSpecVersion = "ce_specversion"

// redactedHeaders returns all that remains of an erased event besides its key and time: what retries
// and queries recognize it by. An event in structured mode has these attributes in its value.
func redactedHeaders(r *record.Record) []record.Header {
	id, source := streams.EventIdentity(r)
	eventType, list := tags.Describe(r.Headers, r.Value)
	if _, typed := r.Header("ce_type"); !typed && eventType == tags.DefaultType { // The record has no type.
		eventType = ""
	}
	version, _ := r.Header(headerSpecVersion)
	if _, binaryMode := r.Header(streams.HeaderEventID); !binaryMode && len(id) > 0 {
		version = []byte("1.0")
	}
	return slices.DeleteFunc([]record.Header{
		{Key: []byte(headerSpecVersion), Value: version},
		{Key: []byte(streams.HeaderEventID), Value: id},
		{Key: []byte(streams.HeaderSource), Value: source},
		{Key: []byte("ce_type"), Value: []byte(eventType)},
		{Key: []byte("ce_tags"), Value: []byte(list)},
		{Key: []byte("ce_erased"), Value: []byte("true")},
	}, func(h record.Header) bool { return len(h.Value) == 0 })
}

// redact removes the data from a record, and reports whether that changed it. It compares the
// content, because any producer can set the header ce_erased.
func redact(r *record.Record) bool {
	headers := redactedHeaders(r)
	same := r.Value == nil && slices.EqualFunc(r.Headers, headers, func(a, b record.Header) bool {
		return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value)
	})
	r.Value, r.Headers = nil, headers
	return !same
}

// A redactor redacts events in the batches of one partition.
type redactor struct {
	*Config
	ends map[string]record.Offset // by key: the records before this offset are erased

	// These fields are set only if records are erased by their position.
	partition  record.Partition
	timestamps map[record.Offset]int64 // of those records
	start      record.Offset           // the records before it are removed, so they are erased too
	view       *meta.View
	deleted    *meta.DeletedStores // of view
}

// addRecord makes the redactor erase a record by its position.
func (s *redactor) addRecord(e *layout.Erasure, start record.Offset) error {
	if s.timestamps == nil {
		s.partition, s.timestamps, s.start = e.Partition, map[record.Offset]int64{}, start
		s.view = s.View()
		s.deleted = s.view.DeletedStores()
	}
	r, found, err := layout.ReadErasedRecord(s.Index, s.Shard.ID(), e.Partition, e.Offset())
	if found {
		s.timestamps[r.Offset] = r.Timestamp
	}
	return err
}

// redactRecord redacts a record if it is erased, and reports whether that changed it.
func (s *redactor) redactRecord(r *record.Record, offset record.Offset, timestamp int64) bool {
	if r.Key != nil && offset < s.ends[string(r.Key)] {
		return redact(r)
	}
	if wanted, ok := s.timestamps[offset]; offset >= s.start && (!ok || wanted != timestamp) {
		return false
	}
	topic, _ := s.view.Partition(s.partition)
	if subject, isLetter := delivery.SubjectOf(r); isLetter && topic != nil && !topic.Options.EventStore {
		return delivery.RedactLetter(r, offset >= s.start && s.keepsCopy(topic, subject, timestamp))
	}
	return r.Key == nil && redact(r)
}

// keepsCopy reports whether the queue that has stored a letter in a topic asks for such copies.
func (s *redactor) keepsCopy(letters *meta.Topic, subject delivery.Subject, timestamp int64) bool {
	g, source := s.view.Group(subject.Queue), s.view.TopicByName(subject.Topic)
	if g.Options.DeadLetterTopic != letters.Name {
		return false
	}
	return source != nil && g.KeepsCopiesOf(source) || s.deleted.KeepsCopy(g, dated(subject, timestamp))
}

// redactRun returns the new batches of a run, and how many events it has redacted.
// A run cannot be split, so redactRun compresses one that would otherwise outgrow the limit.
func (s *redactor) redactRun(stored []byte, limit int) (batches []byte, redactions int, err error) {
	if batches, redactions, err = s.redactBatches(stored, false); len(batches) <= limit || redactions == 0 {
		return batches, redactions, err
	}
	if batches, redactions, err = s.redactBatches(stored, true); len(batches) > limit {
		return nil, 0, errRunTooLarge
	}
	return batches, redactions, err
}

func (s *redactor) redactBatches(stored []byte, compress bool) (batches []byte, redactions int, err error) {
	for len(stored) > 0 {
		var batch record.Batch
		if batch, stored, err = record.NextBatch(stored); err != nil {
			return nil, 0, err
		}
		redacted, n, err := s.redactBatch(batch, compress)
		if err != nil {
			return nil, 0, err
		}
		batches, redactions = append(batches, redacted...), redactions+n
	}
	return batches, redactions, nil
}

// redactBatch returns the batch itself if nothing changes. It returns several batches if one
// would be too large to decompress.
func (s *redactor) redactBatch(batch record.Batch, compress bool) (batches []byte, redactions int, err error) {
	if batch.IsControl() {
		return batch, 0, nil
	}
	b := record.NewBuilder()
	if b.Codec = batch.Codec(); compress && b.Codec != record.CodecZstd {
		b.Codec = record.CodecGzip // Every consumer can read it.
	}
	first := int32(0) // the offset delta at which the builder's batch begins
	for r, err := range s.Records(batch) {
		if err != nil {
			return nil, 0, err
		}
		if s.redactRecord(&r, batch.Offset(&r), batch.Timestamp(&r)) {
			redactions++
		}
		if b.Count() > 0 && b.Bytes()+maxRecordBytes(&r) > s.MaxDecompressedBytes {
			if batches, err = s.appendPart(batches, b, batch, first, r.OffsetDelta-1); err != nil {
				return nil, 0, err
			}
			first = r.OffsetDelta
		}
		b.AddAt(r.OffsetDelta-first, batch.Timestamp(&r), r.Key, r.Value, r.Headers)
	}
	if redactions == 0 {
		return batch, 0, nil
	}
	batches, err = s.appendPart(batches, b, batch, first, batch.LastOffsetDelta())
	return batches, redactions, err
}

// appendPart empties the builder into a batch that takes the place of the original's offset deltas
// from first to last.
func (s *redactor) appendPart(dst []byte, b *record.Builder, original record.Batch, first, last int32) ([]byte, error) {
	if original.ProducerID() >= 0 {
		b.ProducerID, b.ProducerEpoch, b.Transactional = original.ProducerID(), original.ProducerEpoch(), original.IsTransactional()
		b.BaseSequence = producers.LastSequence(original.BaseSequence(), first)
	}
	at := len(dst)
	dst, err := b.AppendBatch(dst, s.Codecs)
	if err != nil {
		return nil, err
	}
	b.Reset()
	part := record.Batch(dst[at:])
	part.Stamp(original.BaseOffset()+record.Offset(first), original.LeaderEpoch())
	part.SetLastOffsetDelta(last - first) // Compaction before a conversion may have left a gap at the end.
	if original.IsLogAppendTime() {
		part.StampLogAppendTime(original.MaxTimestamp())
	}
	return dst, nil
}

// maxRecordBytes returns an upper bound on the encoded size of a record.
func maxRecordBytes(r *record.Record) int {
	size := 8*binary.MaxVarintLen32 + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += 2*binary.MaxVarintLen32 + len(h.Key) + len(h.Value)
	}
	return size
}
