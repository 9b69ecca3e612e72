package kafka

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// produceResponse collects the results of one Produce request, which arrive on any goroutine. A connection
// reuses them, so that a typical request allocates nothing.
type produceResponse struct {
	connection  *connection
	api         *api
	version     int16
	acks        int16
	correlation int32
	throttle    int32         // milliseconds
	timeout     time.Duration // after which the client stops waiting
	readAt      time.Time     // when the request was read completely
	topics      []*producedTopic
	undecided   atomic.Int32 // batches without a result, plus 1 while the request is decoded

	// Guarded by the connection's mutex:
	deadline time.Time // when the client stops waiting; zero until the request is read, or if there is nothing to wait for
	ready    bool
	expired  bool // ready because the deadline has passed: later results are ignored
}

// producedTopic is one topic of a request. Its partitions are in chunks that do not move in memory, so that
// the broker can store results while the reader adds partitions.
type producedTopic struct {
	name   string
	chunks [][]producedPartition
	count  int

	acceptedBytes, acceptedRecords int64 // summed up for the metrics while the response is encoded
}

const (
	// partitionChunk bounds the memory for partitions that the client has announced but not sent yet.
	partitionChunk = 64
	// maxPooledPartitions bounds the capacity of a response that is kept for reuse, maxPooledResponses the
	// number of those responses.
	maxPooledPartitions = partitionChunk
	maxPooledResponses  = 5
	// acceptedPartitionBytes is the encoded size of a partition without an error or tagged fields.
	acceptedPartitionBytes = 36
)

// producedPartition is the response for one partition.
type producedPartition struct {
	response   *produceResponse
	index      int32
	batchBytes int32
	records    int32
	result     broker.ProduceResult
	decided    atomic.Bool // result is set

	conditional bool // the request has an expected version
}

// addTopic appends a topic and reuses the memory of a former one, if any.
func (pr *produceResponse) addTopic(name string) *producedTopic {
	n := len(pr.topics)
	if n == cap(pr.topics) {
		pr.topics = append(pr.topics, nil)
	}
	pr.topics = pr.topics[:n+1]
	if pr.topics[n] == nil {
		pr.topics[n] = &producedTopic{}
	}
	pr.topics[n].name = name
	return pr.topics[n]
}

// add appends a partition. remaining is how many are left, including this one.
func (t *producedTopic) add(response *produceResponse, index int32, remaining int) *producedPartition {
	last := len(t.chunks) - 1
	if last < 0 || len(t.chunks[last]) == cap(t.chunks[last]) {
		last++
		if last == cap(t.chunks) {
			t.chunks = append(t.chunks, nil)
		}
		t.chunks = t.chunks[:last+1]
		if t.chunks[last] == nil {
			t.chunks[last] = response.newChunk(remaining)
		}
	}
	t.chunks[last] = append(t.chunks[last], producedPartition{response: response, index: index})
	t.count++
	return &t.chunks[last][len(t.chunks[last])-1]
}

// newChunk returns an empty chunk for the next of the remaining partitions.
func (pr *produceResponse) newChunk(remaining int) []producedPartition {
	if remaining >= partitionChunk {
		if chunk, ok := pr.connection.server.resultChunks.Get().(*[partitionChunk]producedPartition); ok {
			return chunk[:0]
		}
	}
	return make([]producedPartition, 0, min(remaining, partitionChunk))
}

// clear prepares the response for reuse. It reports whether its capacity is small enough to keep it.
func (pr *produceResponse) clear() bool {
	room := 0
	for _, topic := range pr.topics[:cap(pr.topics)] {
		if topic == nil {
			continue
		}
		for _, part := range topic.chunks[:cap(topic.chunks)] {
			room += cap(part)
		}
		for i, part := range topic.chunks {
			clear(part)
			topic.chunks[i] = part[:0]
			if cap(part) == partitionChunk { // Connections share these, so that idle ones hold none.
				pr.connection.server.resultChunks.Put((*[partitionChunk]producedPartition)(part[:partitionChunk]))
				topic.chunks[i] = nil
			}
		}
		topic.name, topic.chunks, topic.count = "", topic.chunks[:0], 0
	}
	pr.topics, pr.deadline, pr.ready = pr.topics[:0], time.Time{}, false
	return room <= maxPooledPartitions
}

// setError sets the result of a partition whose batch is not submitted to the broker.
func (p *producedPartition) setError(err error) {
	p.result = broker.ProduceResult{Err: err, BaseOffset: -1, LogStartOffset: -1, LogAppendTime: -1}
	p.decided.Store(true)
}

// Done implements broker.ProduceReceiver.
func (p *producedPartition) Done(result broker.ProduceResult) {
	p.result = result
	p.decided.Store(true)
	p.response.finish()
}

// finish is called for each result and by the reader. The last call makes the response ready to be sent.
func (pr *produceResponse) finish() {
	if pr.undecided.Add(-1) > 0 {
		return
	}
	c := pr.connection
	c.mu.Lock()
	pr.ready = true
	if len(c.pending) > 0 && c.pending[0] == pr {
		c.changed.Broadcast()
	}
	c.mu.Unlock()
}

// append appends the encoded response to dst, or nothing with acks 0, and updates the metrics.
// errCloseConnection means that the connection has to be closed.
func (pr *produceResponse) append(dst []byte) ([]byte, error) {
	r := &request{key: keyProduce, version: pr.version, connection: pr.connection}
	start := len(dst)
	out := responseWriter{flexible: pr.version >= pr.api.flexible}
	out.bytes = appendResponseHeader(dst, pr.correlation, out.flexible)
	var leaders currentLeaders
	out.arrayLength(len(pr.topics))
	for _, topic := range pr.topics {
		out.string(topic.name)
		out.arrayLength(topic.count)
		out.bytes = slices.Grow(out.bytes, topic.count*acceptedPartitionBytes)
		topic.acceptedBytes, topic.acceptedRecords = 0, 0
		for _, part := range topic.chunks {
			for i := range part {
				pr.appendPartition(&out, r, topic, &part[i], &leaders)
			}
		}
		if topic.acceptedBytes > 0 {
			counters := pr.connection.server.metrics.Topic(topic.name)
			counters.ProducedBytes.Add(topic.acceptedBytes)
			counters.ProducedRecords.Add(topic.acceptedRecords)
		}
		out.emptyTags()
	}
	out.int32(pr.throttle)
	leaders.appendBrokers(&out, pr.connection, 0)
	pr.api.metrics.Latency.Observe(time.Since(pr.readAt))
	if r.failed {
		pr.api.metrics.Errors.Add(1)
	}
	if pr.acks == 0 {
		if r.failed {
			return dst, errCloseConnection
		}
		return dst, nil
	}
	setResponseSize(out.bytes[start:])
	return out.bytes, nil
}

func (pr *produceResponse) appendPartition(out *responseWriter, r *request, topic *producedTopic, p *producedPartition, leaders *currentLeaders) {
	result := &p.result
	if pr.expired && !p.decided.Load() {
		result = &broker.ProduceResult{Err: errProduceTimeout, BaseOffset: -1, LogStartOffset: -1, LogAppendTime: -1}
	}
	code := r.recordCode(result.Err, produceErrorCode(result.Err, pr.version))
	if code == 0 && p.batchBytes > 0 {
		topic.acceptedBytes += int64(p.batchBytes)
		topic.acceptedRecords += int64(p.records)
	}
	out.int32(p.index)
	out.int16(code)
	out.int64(int64(result.BaseOffset))
	out.int64(result.LogAppendTime)
	if pr.version >= 5 {
		out.int64(int64(result.LogStartOffset))
	}
	if pr.version >= 8 {
		if len(result.RecordErrors) > 0 {
			result = r.withDelayNote(topic.name, *result)
		}
		out.arrayLength(len(result.RecordErrors))
		for _, e := range result.RecordErrors {
			out.int32(e.Index)
			out.nullableString(&e.Message)
			out.emptyTags()
		}
		out.nullableString(errorMessage(result.Err))
	}
	if pr.version >= 10 && errors.Is(result.Err, apierr.ErrNotLeader) {
		leaders.appendLeader(out, pr.connection, 0, topic.name, p.index)
		return
	}
	if p.conditional {
		appendVersion(out, result)
		return
	}
	out.emptyTags()
}

// appendVersion ends a partition with the tagged field that has the version of the first record or, after a
// conflict, the current version of the stream.
func appendVersion(out *responseWriter, result *broker.ProduceResult) {
	version := result.FirstVersion
	if conflict, ok := errors.AsType[*broker.ConflictError](result.Err); ok {
		version = conflict.Actual
	} else if result.Err != nil {
		out.emptyTags()
		return
	}
	const size = 8 + 1
	out.bytes = append(out.bytes, 1)
	out.bytes = binary.AppendUvarint(out.bytes, tagExpected)
	out.bytes = append(out.bytes, size)
	out.int64(version)
	duplicate := byte(0)
	if result.Duplicate {
		duplicate = 1
	}
	out.bytes = append(out.bytes, duplicate)
}

var errCloseConnection = errors.New("batch with acks=0 rejected")

// writeProduceResponses sends the responses to Produce requests in order, as they become ready.
func (c *connection) writeProduceResponses() {
	var ready []*produceResponse
	var out []byte
	for {
		ready = ready[:0]
		err := c.waitUntil(func() bool { return len(c.pending) > 0 && c.pending[0].ready })
		if err != nil {
			return
		}
		c.mu.Lock()
		for _, pr := range c.pending {
			if !pr.ready {
				break
			}
			ready = append(ready, pr)
		}
		c.mu.Unlock()
		out = out[:0]
		for _, pr := range ready {
			if out, err = pr.append(out); err != nil {
				break
			}
		}
		if len(out) > 0 {
			if e := c.writeBytes(out); e != nil {
				err = e
			}
		}
		if err != nil {
			c.logClose(err)
			c.close()
			return
		}
		c.mu.Lock()
		rest := copy(c.pending, c.pending[len(ready):])
		clear(c.pending[rest:])
		c.pending = c.pending[:rest]
		for _, pr := range ready {
			if pr.expired { // results may still be written to it
				continue
			}
			if pr.clear() && len(c.responsePool) < maxPooledResponses {
				c.responsePool = append(c.responsePool, pr)
			}
		}
		c.changed.Broadcast()
		c.mu.Unlock()
		clear(ready)
		if cap(out) > initialBufferBytes { // which idle connections do not keep
			out = nil
		}
	}
}
