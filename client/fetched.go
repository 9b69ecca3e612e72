package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// errMalformed is wrapped when fetched bytes cannot be decoded, which no retry changes.
var errMalformed = errors.New("malformed batch")

// A fetched is the committed records of a span, as one response has them. Plain batches stay
// encoded until they are visited, because franz-go would allocate a dozen times for each event.
type fetched struct {
	span
	plain   []byte        // verified batches without compression or transactions
	decoded []*kgo.Record // otherwise
}

// newFetched returns the part of a span that a response covers.
func newFetched(s span, p *kmsg.FetchResponseTopicPartition, decompressor kgo.Decompressor) (fetched, error) {
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return fetched{}, err
	}
	f := fetched{span: s}
	size, next := plainBatches(p.RecordBatches)
	if size > 0 {
		f.plain, f.end = p.RecordBatches[:size], min(s.end, next)
		return f, nil
	}
	partition, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		Offset: s.next, IsolationLevel: kgo.ReadCommitted(), Topic: s.topic, Partition: s.partition,
	}, p, decompressor, nil)
	if partition.Err != nil {
		return f, fmt.Errorf("%w: %w", errMalformed, partition.Err)
	}
	f.decoded, f.end = partition.Records, min(s.end, next)
	return f, nil
}

// batchSize returns the size of the batch at the start of data, 0 unless data has all of it.
func batchSize(data []byte) int {
	const beforeLength = 12
	if len(data) < batchHeaderBytes {
		return 0
	}
	size := beforeLength + int64(binary.BigEndian.Uint32(data[8:]))
	if size < batchHeaderBytes || size > int64(len(data)) {
		return 0
	}
	return int(size)
}

// plainBatches returns the size of the whole batches in data and the offset after them. The size
// is 0 if any of them is damaged or has attributes.
func plainBatches(data []byte) (total int, next int64) {
	table := crc32.MakeTable(crc32.Castagnoli)
	var batch kmsg.RecordBatch
	for size := batchSize(data); size > 0; size = batchSize(data) {
		if batch.ReadFrom(data[:size]) != nil || batch.Magic != 2 || batch.Attributes != 0 ||
			crc32.Checksum(data[batchCRCFrom:size], table) != uint32(batch.CRC) {
			return 0, 0
		}
		data, total, next = data[size:], total+size, batch.FirstOffset+int64(batch.LastOffsetDelta)+1
	}
	return total, next
}

// each visits the records of the span. They refer to the response's memory.
func (f *fetched) each(newHeaders func(int) []Header, visit func(*Record) error) error {
	var r Record
	for _, k := range f.decoded {
		if r = fromKafka(k); r.Offset < f.end {
			if err := visit(&r); err != nil {
				return err
			}
		}
	}
	var batch kmsg.RecordBatch
	headers := headerReader{newHeaders: newHeaders}
	r.Topic, r.Partition = f.topic, f.partition
	for data := f.plain; len(data) > 0; data = data[batchSize(data):] {
		_ = batch.ReadFrom(data[:batchSize(data)]) // plainBatches has checked it
		records := kbin.Reader{Src: batch.Records}
		for range batch.NumRecords {
			b := kbin.Reader{Src: records.VarintBytes()}
			b.Int8() // attributes
			r.LeaderEpoch, r.Time = batch.PartitionLeaderEpoch, time.UnixMilli(batch.FirstTimestamp+b.Varlong())
			r.Offset = batch.FirstOffset + int64(b.Varint())
			r.Key, r.Value, r.Headers = b.VarintBytes(), b.VarintBytes(), headers.read(&b)
			if !b.Ok() {
				return f.failed(fmt.Errorf("%w at offset %d", errMalformed, batch.FirstOffset))
			}
			if r.Offset >= f.next && r.Offset < f.end {
				if err := visit(&r); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// A headerReader reads the headers of successive records, which usually have the same names.
type headerReader struct {
	names      []string // by position
	free       []Header
	newHeaders func(int) []Header // replaces free unless it is nil
}

func (h *headerReader) read(b *kbin.Reader) []Header {
	const perAllocation = 256
	n := int(b.VarintArrayLen())
	if n <= 0 {
		return nil
	}
	if h.newHeaders != nil {
		h.free = h.newHeaders(n)
	} else if len(h.free) < n {
		h.free = make([]Header, max(n, perAllocation))
	}
	headers := h.free[:n:n]
	h.free = h.free[n:]
	for i := range headers {
		if name := b.VarintBytes(); i == len(h.names) {
			h.names = append(h.names, string(name))
		} else if h.names[i] != string(name) {
			h.names[i] = string(name)
		}
		headers[i] = Header{Name: h.names[i], Value: b.VarintBytes()}
	}
	return headers
}
