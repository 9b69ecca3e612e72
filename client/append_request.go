package client

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/history"
)

const (
	produceKey = 0
	// maxProduceVersion is the newest version of Produce with the layout below, which begins with version 9. Every release of the
	// server has one of them.
	maxProduceVersion = 12
	// tagExpected is a tagged field of a partition in a Produce request, with the expected version of the stream. In
	// the response it has the position of the events. See server/internal/api/kafka, Produce.
	tagExpected = 21332
)

var errServerOnly = errors.New("only servers read requests")

// An appendRequest is a Produce request with an expected version for each batch. It implements kmsg.Request in place of
// kmsg.ProduceRequest, which allocates a map for the tagged field of each batch.
type appendRequest struct {
	version int16
	body    []byte
}

// encode makes the body of these appends. A partition may occur several times: the server handles its batches in order.
func (r *appendRequest) encode(appends []*pendingAppend) {
	const overhead = 44 // of a batch, roughly
	size := 0
	for _, a := range appends {
		size += len(a.batch) + overhead
	}
	b := append(slices.Grow(r.body[:0], size), 0) // no transactional id
	b = kbin.AppendInt16(b, -1)
	b = kbin.AppendInt32(b, r.Timeout())
	b = kbin.AppendCompactArrayLen(b, countTopics(appends))
	for len(appends) > 0 {
		n := 1
		for n < len(appends) && appends[n].topic == appends[0].topic {
			n++
		}
		b = kbin.AppendCompactString(b, appends[0].topic)
		b = kbin.AppendCompactArrayLen(b, n)
		for _, a := range appends[:n] {
			b = kbin.AppendInt32(b, a.partition)
			b = kbin.AppendCompactBytes(b, a.batch)
			fields := len(b)
			b = append(b, 1) // tagged field
			b = kbin.AppendUvarint(b, tagExpected)
			b = append(b, 8) // bytes
			b = kbin.AppendInt64(b, int64(a.expected))
			if a.history != nil {
				b[fields]++
				b = kbin.AppendInt64(append(kbin.AppendUvarint(b, history.Tag), 8), int64(*a.history))
			}
		}
		b = append(b, 0)
		appends = appends[n:]
	}
	r.body = append(b, 0)
}

// countTopics counts the groups of successive appends to the same topic.
func countTopics(appends []*pendingAppend) int {
	n := 0
	for i, a := range appends {
		if i == 0 || a.topic != appends[i-1].topic {
			n++
		}
	}
	return n
}

// Key implements kmsg.Request, like the methods below.
func (r *appendRequest) Key() int16 { return produceKey }

// MaxVersion returns the newest version with this layout.
func (r *appendRequest) MaxVersion() int16 { return maxProduceVersion }

// SetVersion sets the version that both sides support.
func (r *appendRequest) SetVersion(version int16) { r.version = version }

// GetVersion returns the version that was set.
func (r *appendRequest) GetVersion() int16 { return r.version }

// IsFlexible reports that there are tagged fields.
func (r *appendRequest) IsFlexible() bool { return true }

// Timeout implements kmsg.TimeoutRequest: the time in milliseconds that the server has.
func (r *appendRequest) Timeout() int32 { return int32(kafkaAppendTimeout.Milliseconds()) }

// AppendTo appends the body.
func (r *appendRequest) AppendTo(dst []byte) []byte { return append(dst, r.body...) }

// ReadFrom is not used by clients.
func (r *appendRequest) ReadFrom([]byte) error { return errServerOnly }

// ResponseKind returns an empty response.
func (r *appendRequest) ResponseKind() kmsg.Response { return &appendResponse{version: r.version} }

// An appendResponse is the response to an appendRequest.
type appendResponse struct {
	version  int16
	results  []partitionResult // in the order of the request
	throttle int32             // milliseconds
}

// A partitionResult is the result of one batch.
type partitionResult struct {
	topic     string
	partition int32
	appendResult
}

// ReadFrom parses the response.
func (r *appendResponse) ReadFrom(src []byte) error {
	b := kbin.Reader{Src: src}
	for range b.CompactArrayLen() {
		topic, partitions := b.CompactString(), b.CompactArrayLen()
		if r.results == nil {
			r.results = make([]partitionResult, 0, max(partitions, 0))
		}
		for range partitions {
			if !b.Ok() {
				break
			}
			r.results = append(r.results, partitionResult{topic, b.Int32(), readAppendResult(&b)})
		}
		skipTags(&b)
	}
	r.throttle = b.Int32()
	skipTags(&b)
	return b.Complete()
}

// readAppendResult reads what follows the number of a partition.
func readAppendResult(b *kbin.Reader) (result appendResult) {
	code, offset := b.Int16(), b.Int64()
	b.Span(8 + 8) // time of the append and start of the log
	for range b.CompactArrayLen() {
		b.Span(4)
		b.CompactNullableBytes()
		skipTags(b)
	}
	b.CompactNullableBytes() // error message
	for range b.Uvarint() {
		if !b.Ok() {
			break
		}
		tag := b.Uvarint()
		value := b.Span(int(b.Uvarint()))
		if tag != tagExpected || len(value) != 9 {
			continue
		}
		result = appendResult{version: int64(binary.BigEndian.Uint64(value)), duplicate: value[8] == 1, offset: offset}
		switch code {
		case 0:
			result.outcome = outcomeStored
		case kerr.InvalidRecord.Code:
			result.outcome = outcomeConflict
		}
	}
	if code == kerr.NotLeaderForPartition.Code {
		result.outcome = outcomeNotStored
	}
	return result
}

func skipTags(b *kbin.Reader) {
	for range b.Uvarint() {
		if !b.Ok() {
			return
		}
		b.Uvarint()
		b.Span(int(b.Uvarint()))
	}
}

// Key implements kmsg.Response, like the methods below.
func (r *appendResponse) Key() int16 { return produceKey }

// MaxVersion returns the newest version with this layout.
func (r *appendResponse) MaxVersion() int16 { return maxProduceVersion }

// SetVersion sets the version of the request.
func (r *appendResponse) SetVersion(version int16) { r.version = version }

// GetVersion returns the version of the request.
func (r *appendResponse) GetVersion() int16 { return r.version }

// IsFlexible reports that there are tagged fields.
func (r *appendResponse) IsFlexible() bool { return true }

// Throttle implements kmsg.ThrottleResponse: how long the connection is not to be used, after this response.
func (r *appendResponse) Throttle() (milliseconds int32, afterResponse bool) { return r.throttle, true }

// AppendTo is not used by clients.
func (r *appendResponse) AppendTo(dst []byte) []byte { return dst }

// RequestKind returns an empty request.
func (r *appendResponse) RequestKind() kmsg.Request { return &appendRequest{version: r.version} }
