package erasure

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/producers"
	"github.com/stela-db/stela/server/streams"
	"github.com/stela-db/stela/server/tags"
)

const headerSpecVersion = "ce_specversion"

// remnantHeaders returns all that remains of an erased event besides its key and time: what retries
// and queries recognize it by. An event in structured mode has these attributes in its value.
func remnantHeaders(r *record.Record) []record.Header {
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

// makeRemnant turns a record into its remnant, and reports whether that changed it. It compares the
// content, because any producer can set the header ce_erased.
func makeRemnant(r *record.Record) bool {
	headers := remnantHeaders(r)
	same := r.Value == nil && slices.EqualFunc(r.Headers, headers, func(a, b record.Header) bool {
		return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value)
	})
	r.Value, r.Headers = nil, headers
	return !same
}

// A reducer puts remnants into the batches of one partition.
type reducer struct {
	*Config
	ends map[string]record.Offset // by key: the records before this offset are erased
}

// reduceRun returns the batches of a run with their remnants, and how many of the remnants are new.
// A run cannot be split, so reduceRun compresses one that would otherwise outgrow the limit.
func (s *reducer) reduceRun(stored []byte, limit int) (batches []byte, remnants int, err error) {
	if batches, remnants, err = s.reduceBatches(stored, false); len(batches) <= limit || remnants == 0 {
		return batches, remnants, err
	}
	if batches, remnants, err = s.reduceBatches(stored, true); len(batches) > limit {
		return nil, 0, errRunTooLarge
	}
	return batches, remnants, err
}

func (s *reducer) reduceBatches(stored []byte, compress bool) (batches []byte, remnants int, err error) {
	for len(stored) > 0 {
		var batch record.Batch
		if batch, stored, err = record.NextBatch(stored); err != nil {
			return nil, 0, err
		}
		reduced, n, err := s.reduceBatch(batch, compress)
		if err != nil {
			return nil, 0, err
		}
		batches, remnants = append(batches, reduced...), remnants+n
	}
	return batches, remnants, nil
}

// reduceBatch returns the batch itself if it needs no remnant. It returns several batches if one
// would be too large to decompress.
func (s *reducer) reduceBatch(batch record.Batch, compress bool) (batches []byte, remnants int, err error) {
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
		if r.Key != nil && batch.Offset(&r) < s.ends[string(r.Key)] && makeRemnant(&r) {
			remnants++
		}
		if b.Count() > 0 && b.Bytes()+maxRecordBytes(&r) > s.MaxDecompressedBytes {
			if batches, err = s.appendPart(batches, b, batch, first, r.OffsetDelta-1); err != nil {
				return nil, 0, err
			}
			first = r.OffsetDelta
		}
		b.AddAt(r.OffsetDelta-first, batch.Timestamp(&r), r.Key, r.Value, r.Headers)
	}
	if remnants == 0 {
		return batch, 0, nil
	}
	batches, err = s.appendPart(batches, b, batch, first, batch.LastOffsetDelta())
	return batches, remnants, err
}

// appendPart empties the builder into a batch that takes the place of the original's offset deltas
// from first to last.
func (s *reducer) appendPart(dst []byte, b *record.Builder, original record.Batch, first, last int32) ([]byte, error) {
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
