package link

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
)

const (
	// fetchBytes bounds a response, and with that the memory for each broker of the source.
	fetchBytes = 4 << 20
	// transferTimeout bounds a request with records.
	transferTimeout = time.Minute
)

// A position is where a fetch begins.
type position struct {
	location
	offset int64
}

// A chunk is a leader's response for one position.
type chunk struct {
	kmsg.FetchResponseTopicPartition
	from int64
	err  error
}

// A fetchRequest changes how franz-go sends a fetch.
type fetchRequest struct {
	*kmsg.FetchRequest
	// byName is for topics without ids. A broker with an inter.broker.protocol.version below 2.8
	// has such topics, although it offers the versions of Fetch that need ids.
	byName bool
}

// MaxVersion implements kmsg.Request.
func (r fetchRequest) MaxVersion() int16 {
	if r.byName {
		return 12 // the last version that names topics
	}
	return r.FetchRequest.MaxVersion()
}

// Timeout implements kmsg.TimeoutRequest. Otherwise franz-go allows ten seconds for the whole response.
func (fetchRequest) Timeout() int32 { return int32(transferTimeout.Milliseconds()) }

// fetch returns a chunk for each of the positions, which have one leader. The leader fills the
// response in their order.
func (c *cluster) fetch(ctx context.Context, positions []position, maxBytes, partitionBytes int32, wait time.Duration) []chunk {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	leader, request := positions[0].leader, kmsg.NewPtrFetchRequest()
	maxBytes = min(maxBytes, c.sizes.limit(leader))
	request.MaxWaitMillis, request.MinBytes, request.MaxBytes, request.IsolationLevel = int32(wait.Milliseconds()), 1, maxBytes, readCommitted
	indexes, names := make(map[partitionName]int, len(positions)), map[[16]byte]string{}
	for i, p := range positions {
		if i == 0 || positions[i-1].topic != p.topic {
			request.Topics = append(request.Topics, kmsg.FetchRequestTopic{Topic: p.topic, TopicID: p.topicID})
		}
		wanted, last := kmsg.NewFetchRequestTopicPartition(), &request.Topics[len(request.Topics)-1]
		wanted.Partition, wanted.CurrentLeaderEpoch, wanted.FetchOffset, wanted.PartitionMaxBytes = p.number, p.epoch, p.offset, partitionBytes
		last.Partitions = append(last.Partitions, wanted)
		indexes[p.partitionName], names[p.topicID] = i, p.topic
	}
	_, lacksID := names[noTopicID]
	began := time.Now()
	received, err := c.kafka.Broker(int(leader)).Request(ctx, fetchRequest{request, lacksID})
	response, _ := received.(*kmsg.FetchResponse)
	c.sizes.adapt(leader, response, time.Since(began))
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	chunks := make([]chunk, len(positions))
	for i, p := range positions {
		// A broker that throttles a client responds without any partition.
		chunks[i] = chunk{kmsg.NewFetchResponseTopicPartition(), p.offset, err}
	}
	if err != nil {
		return chunks
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if i, ok := indexes[partitionName{cmp.Or(t.Topic, names[t.TopicID]), p.Partition}]; ok {
				chunks[i].FetchResponseTopicPartition, chunks[i].err = p, kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}
	return chunks
}

// All of Kafka's formats have the size and the number of the format in the same place.
const sizeAt, sizeEnd, magicAt = 8, 12, 16

// isLegacy reports whether data begins with a message in a format from before Kafka 0.11.
func isLegacy(data []byte) bool { return len(data) > magicAt && data[magicAt] < 2 }

// batches returns the committed batches without decompressing them, and the offset at which to
// continue. It stops at a legacy message, and at a batch that the response's size limit has cut.
func (c *chunk) batches() (committed []record.Batch, next int64, err error) {
	aborted := c.AbortedTransactions
	slices.SortFunc(aborted, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	aborting := map[int64]bool{} // the producers whose current transaction is aborted
	next = c.from
	for data := c.RecordBatches; len(data) > magicAt && !isLegacy(data); {
		size := sizeEnd + int64(binary.BigEndian.Uint32(data[sizeAt:]))
		if size > int64(len(data)) {
			break
		}
		batch := record.Batch(data[:size])
		if err := record.CheckBatch(batch); err != nil {
			return nil, c.from, fmt.Errorf("at offset %d: %w", next, err)
		}
		for ; len(aborted) > 0 && aborted[0].FirstOffset <= int64(batch.LastOffset()); aborted = aborted[1:] {
			aborting[aborted[0].ProducerID] = true
		}
		if batch.IsControl() {
			delete(aborting, batch.ProducerID())
		} else if !batch.IsTransactional() || !aborting[batch.ProducerID()] {
			committed = append(committed, batch)
		}
		next, data = max(next, int64(batch.LastOffset())+1), data[size:]
	}
	return committed, next, nil
}

// records decodes the committed records of any format, and returns the offset at which to continue.
func (c *chunk) records(decompressor kgo.Decompressor) (committed []*kgo.Record, next int64, err error) {
	options := kgo.ProcessFetchPartitionOpts{Offset: c.from, IsolationLevel: kgo.ReadCommitted()}
	decoded, next := kgo.ProcessFetchPartition(options, &c.FetchResponseTopicPartition, decompressor, nil)
	return decoded.Records, next, decoded.Err
}

// A legacyDecompressor also reads LZ4 in message format 0, where Kafka computes the checksum of the
// frame's header over the wrong bytes. In that format, the broker compresses each batch itself, and
// always with the same header.
type legacyDecompressor struct{ kgo.Decompressor }

func newDecompressor() kgo.Decompressor { return legacyDecompressor{kgo.DefaultDecompressor()} }

// Decompress implements kgo.Decompressor.
func (d legacyDecompressor) Decompress(data []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	const header, wrongChecksum, checksum = "\x04\x22\x4d\x18\x60\x40", "\x1a", "\x82"
	if blocks, ok := bytes.CutPrefix(data, []byte(header+wrongChecksum)); ok && codec == kgo.CodecLz4 {
		data = append([]byte(header+checksum), blocks...)
	}
	return d.Decompressor.Decompress(data, codec)
}

func noRecordsAt(offset int64) error {
	return fmt.Errorf("the leader returns no records at offset %d; if they are in its tier, check that", offset)
}

// A scan reads a range of a partition.
type scan struct {
	position // advances as the scan reads
	end      int64
	visit    func(*kgo.Record)
	err      error
	start    int64 // The cluster has deleted the offsets before it during the scan.
}

// scan reads all ranges with as few requests as it can. A scan ends early at the last stable offset.
func (c *cluster) scan(ctx context.Context, scans ...*scan) {
	decompressor, byLeader := newDecompressor(), map[int32][]*scan{}
	for _, s := range scans {
		if s.offset < s.end {
			byLeader[s.leader] = append(byLeader[s.leader], s)
		}
	}
	for _, led := range byLeader {
		c.scanLeader(ctx, led, decompressor)
	}
}

func (c *cluster) scanLeader(ctx context.Context, left []*scan, decompressor kgo.Decompressor) {
	const partitionBytes = 256 << 10
	for advancedAt, wait := time.Now(), time.Duration(0); len(left) > 0 && time.Since(advancedAt) < requestTimeout; {
		positions := make([]position, len(left))
		for i, s := range left {
			positions[i] = s.position
		}
		var unfinished []*scan
		chunks := c.fetch(ctx, positions, fetchBytes, partitionBytes, wait)
		wait = tierWait // Only the first fetch may be at the end.
		for i, s := range left {
			if s.read(&chunks[i], decompressor) || c.skipDeleted(ctx, s) {
				unfinished = append(unfinished, s)
			}
			if s.offset > positions[i].offset {
				advancedAt = time.Now()
			}
		}
		left = unfinished
	}
	for _, s := range left {
		s.err = noRecordsAt(s.offset)
	}
}

// skipDeleted continues a scan that has failed because its partition's start has passed it, and
// reports whether it needs more.
func (c *cluster) skipDeleted(ctx context.Context, s *scan) bool {
	if !errors.Is(s.err, kerr.OffsetOutOfRange) {
		return false
	}
	if start := c.startOf(ctx, s.location); start > s.offset {
		s.start, s.offset, s.err = start, start, nil
	}
	return s.err == nil && s.offset < s.end
}

// read visits a chunk's records, and reports whether the scan needs more.
func (s *scan) read(c *chunk, decompressor kgo.Decompressor) bool {
	if s.err = c.err; s.err != nil {
		return false
	}
	var records []*kgo.Record
	records, s.offset, s.err = c.records(decompressor)
	for _, r := range records {
		if r.Offset < s.end {
			s.visit(r)
		}
	}
	return s.err == nil && s.offset < s.end && (c.LastStableOffset == unknown || s.offset < c.LastStableOffset)
}

// sample returns the size of a partition's first committed records, and how many offsets they span.
func (c *cluster) sample(ctx context.Context, p *partition) (size, offsets int64, err error) {
	const sampleBytes = 256 << 10
	for s := (&scan{position: position{p.location, p.start}, end: p.stable}); ; {
		wait := time.Duration(0)
		if s.offset < s.end {
			wait = tierWait
		}
		fetched := c.fetch(ctx, []position{s.position}, sampleBytes, sampleBytes, wait)[0]
		if s.err = fetched.err; c.skipDeleted(ctx, s) {
			continue
		}
		if s.err != nil || s.offset >= s.end {
			return 0, 0, s.err
		}
		d, err := new(feed).unpack(&fetched, newDecompressor())
		if err == nil && d.next == s.offset && fetched.LastStableOffset > s.offset {
			err = noRecordsAt(s.offset)
		}
		if d.records != nil {
			size = int64(len(fetched.RecordBatches))
		}
		for _, batch := range d.batches {
			size += int64(len(batch))
		}
		return size, d.next - s.offset, err
	}
}
