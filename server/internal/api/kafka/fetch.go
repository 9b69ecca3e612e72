package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"time"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// Fetch (key 1), versions 4 to 17.
//
// Behaviour: returns whole batches, the first of which contains the requested offset. The broker waits until
// min bytes are available, at most for max wait or five minutes. The response is limited to max bytes and to
// Limits.FetchResponseBytes, but always has at least one batch, however large.
//
// Clients may use sessions, see fetchSession. With isolation level read_committed, the log ends at the last stable
// offset, and the response names the aborted transactions whose records it has. Requests of replicas are rejected.
//
// Versions: 11 adds the rack, with which a client may be sent to a follower (KIP-392);
// 12 is flexible and returns the current leader with NOT_LEADER; 13 identifies topics by id; 15
// moves the replica id into a tagged field.

// The session epochs of full requests, which name all partitions: the first starts a session, the second ends
// one. Any other epoch continues a session.
const (
	initialEpoch = 0
	finalEpoch   = -1
)

// fetchHandler handles one Fetch request.
type fetchHandler struct {
	request        *request
	topics         []fetchedTopic
	brokerRequest  broker.FetchRequest
	slots          []int // for each partition of the request: its index in brokerRequest.Partitions, or -1
	errors         []error
	session        int32          // id: of the request, then of the response
	epoch          int32          // of the session
	continued      *fetchSession  // nil: the request names all its partitions
	forgotten      []fetchedTopic // are removed from the session
	replica        int32
	isolation      int8
	partitionCount int // that the request names
}

type fetchedTopic struct {
	name       string         // from version 13 on looked up by id, if the topic exists
	id         record.TopicID // from version 13 on
	partitions []requestedPartition
	first      int // index of its first partition in slots
}

// requestedPartition is one partition of the request.
type requestedPartition struct {
	index       int32
	leaderEpoch int32 // the epoch that the client knows, or -1
	maxBytes    int32
	offset      int64
}

// fetch decodes a Fetch request and answers it. An error closes the connection.
func fetch(r *request, in *requestReader) error {
	f := &fetchHandler{request: r, replica: -1}
	f.decode(in)
	in.checkTrailing()
	if in.err != nil {
		return fmt.Errorf("fetch version %d: %w", r.version, in.err)
	}
	in.buf = nil // so that the body can be freed while the fetch waits
	if err := r.reserve(f.memory()); err != nil {
		return fmt.Errorf("fetch version %d: %d bytes to decode it: %w", r.version, f.memory(), err)
	}
	if f.replica >= 0 {
		return f.refuseReplica()
	}
	if err := f.enterSession(); err != nil {
		f.topics, f.session = nil, 0
		return f.respond(&broker.FetchResult{}, err)
	}
	most := r.connection.server.limits.FetchResponseBytes
	if r.quota != nil {
		if most = r.quota.fetchable(most); most == 0 { // the answer has no partitions then (KIP-219)
			f.topics = nil
			return f.respond(&broker.FetchResult{}, nil)
		}
	}
	f.brokerRequest.MaxBytes = min(f.brokerRequest.MaxBytes, most)
	f.brokerRequest.MinBytes = min(f.brokerRequest.MinBytes, f.brokerRequest.MaxBytes)
	if f.continued != nil {
		f.brokerRequest.Partitions = f.continued.request(r)
	} else {
		f.resolvePartitions()
	}
	memory := &fetchMemory{budget: r.connection.server.responseMemory, total: r.connection.server.limits.TotalResponseBytes, quota: r.quota}
	f.brokerRequest.Memory, f.brokerRequest.Pacer, f.brokerRequest.Ahead = memory, &r.connection.fetchPacer, &r.connection.readAhead
	if f.brokerRequest.Rack != "" {
		f.brokerRequest.Listener = r.connection.listener.Advertised.Name
	}
	result, err := f.read(memory)
	defer func() {
		result.Release()
		memory.GiveBack()
	}()
	if err == nil {
		r.broker().SettleRedirects(&r.connection.redirects, &f.brokerRequest, result)
		err = f.withholdRevoked(result)
	}
	if err != nil {
		return err
	}
	if r.quota != nil {
		r.quota.resume()
	}
	r.connection.holdsMemory.Store(memory.reserved > 0)
	if f.continued != nil {
		f.continued.selectChanged(f, result)
	} else if f.epoch == initialEpoch {
		f.startSession(result)
	}
	return f.respond(result, nil)
}

// refuseReplica answers all partitions with an error.
func (f *fetchHandler) refuseReplica() error {
	f.session = 0
	for range f.partitionCount {
		f.slots, f.errors = append(f.slots, -1), append(f.errors, errReplicaOnly)
	}
	return f.respond(&broker.FetchResult{}, errReplicaOnly)
}

// memory estimates the size of the decoded request and of the response without batches.
func (f *fetchHandler) memory() int64 {
	const perTopic, perPartition = 128, 256
	count := f.partitionCount
	if s := f.request.connection.fetchSession; s != nil && s.id == f.session {
		count += len(s.partitions)
	}
	return int64((len(f.topics)+len(f.forgotten))*perTopic + count*perPartition)
}

// read asks the broker, which reserves memory for the batches. When there is none, not even for one batch, it
// waits for memory and asks again.
func (f *fetchHandler) read(memory *fetchMemory) (*broker.FetchResult, error) {
	if len(f.brokerRequest.Partitions) == 0 {
		return &broker.FetchResult{}, nil
	}
	server := f.request.connection.server
	for {
		memory.missing = 0
		result := f.fetchWhileAllowed()
		if f.request.ctx.Err() != nil {
			return result, net.ErrClosed
		}
		if memory.missing == 0 || memory.used > 0 {
			return result, nil
		}
		result.Release()
		if err := memory.await(f.request.ctx, server); err != nil {
			return &broker.FetchResult{}, fmt.Errorf("%d bytes for a fetch response: %w", memory.missing, err)
		}
		f.brokerRequest.MaxWait = 0
	}
}

// fetchMemory is the part of Server.responseMemory that a Fetch holds. It implements broker.FetchMemory.
type fetchMemory struct {
	budget   *budget.Budget
	total    int64 // of the budget
	reserved int64
	used     int64 // of reserved
	missing  int64 // what could not be reserved; 0: nothing

	quota *quotaUse // of the client, nil without quotas; it does not count while there is nothing to read
}

// Reserve implements broker.FetchMemory. It does not wait.
func (m *fetchMemory) Reserve(bytes int) bool {
	if m.quota != nil {
		m.quota.resume()
	}
	wanted := m.used + int64(bytes)
	if m.used == 0 {
		wanted = min(wanted, m.total) // one batch is allowed, however large
	}
	if more := wanted - m.reserved; more > 0 {
		if !m.budget.TryAcquire(more) {
			m.missing = wanted - m.used
			return false
		}
		m.reserved = wanted
	}
	m.used = wanted
	return true
}

// GiveBack implements broker.FetchMemory.
func (m *fetchMemory) GiveBack() {
	if m.quota != nil {
		m.quota.pause()
	}
	m.budget.Release(m.reserved)
	m.reserved, m.used = 0, 0
}

// awaitMissing releases all memory and waits for what could not be reserved.
func (m *fetchMemory) awaitMissing(ctx context.Context, timeout time.Duration) error {
	m.GiveBack()
	if err := m.budget.Acquire(ctx, m.missing, timeout); err != nil {
		return err
	}
	m.reserved = m.missing
	return nil
}

// decode decodes the request.
func (f *fetchHandler) decode(in *requestReader) {
	version := f.request.version
	if version <= 14 {
		f.replica = in.int32()
	}
	// If the client has already sent another request, the server notices only after this wait that it has
	// disconnected.
	f.brokerRequest.MaxWait = min(time.Duration(max(in.int32(), 0))*time.Millisecond, maxTimeout)
	f.brokerRequest.MinBytes = int(max(in.int32(), 0))
	f.brokerRequest.MaxBytes = int(max(in.int32(), 0))
	f.isolation = in.int8()
	f.brokerRequest.Committed = f.isolation == 1
	f.epoch = finalEpoch
	if version >= 7 {
		f.session = in.int32()
		f.epoch = in.int32()
	}
	minBytes := 2 + 4
	switch {
	case version >= 13:
		minBytes = 16 + 2
	case version >= 12:
		minBytes = 3
	}
	topics := in.count(minBytes)
	if topics > maxPartitions {
		in.fail("%d topics, limit %d", topics, maxPartitions)
	}
	for range topics {
		if in.err != nil {
			return
		}
		f.topic(in)
	}
	if version >= 7 {
		f.forgottenTopics(in, minBytes)
	}
	if version >= 11 {
		f.brokerRequest.Rack = string(in.string())
	}
	in.tags(func(tag uint32, value []byte) {
		const replicaState = 1
		if version >= 15 && tag == replicaState && len(value) >= 4 {
			f.replica = int32(binary.BigEndian.Uint32(value))
		}
	})
}

// forgottenTopics decodes the partitions that the request removes from its session.
func (f *fetchHandler) forgottenTopics(in *requestReader, minBytes int) {
	for range in.count(minBytes) {
		var t fetchedTopic
		if f.request.version >= 13 {
			t.id = in.uuid()
		} else {
			t.name = string(in.string())
		}
		n := max(in.count(4), 0)
		if f.partitionCount += n; f.partitionCount > maxPartitions {
			in.fail("%d partitions, limit %d", f.partitionCount, maxPartitions)
			return
		}
		t.partitions = make([]requestedPartition, n)
		for i := range t.partitions {
			t.partitions[i].index = in.int32()
		}
		in.tags(nil)
		if in.err != nil {
			return
		}
		f.forgotten = append(f.forgotten, t)
	}
}

func (f *fetchHandler) topic(in *requestReader) {
	version := f.request.version
	t := fetchedTopic{first: f.partitionCount}
	if version >= 13 {
		t.id = in.uuid()
	} else {
		t.name = string(in.string())
	}
	minBytes := 4 + 8 + 4
	if version >= 5 {
		minBytes += 8
	}
	n := max(in.count(minBytes), 0)
	if f.partitionCount += n; f.partitionCount > maxPartitions {
		in.fail("%d partitions, limit %d", f.partitionCount, maxPartitions)
		return
	}
	t.partitions = make([]requestedPartition, 0, n)
	for range n {
		p := requestedPartition{leaderEpoch: -1}
		p.index = in.int32()
		if version >= 9 {
			p.leaderEpoch = in.int32()
		}
		p.offset = in.int64()
		if version >= 12 {
			in.int32() // last fetched epoch, of replicas only
		}
		if version >= 5 {
			in.int64() // log start offset, of replicas only
		}
		p.maxBytes = max(in.int32(), 0)
		in.tags(nil) // replica directory and high watermark, of replicas only
		if in.err != nil {
			return
		}
		t.partitions = append(t.partitions, p)
	}
	in.tags(nil)
	f.topics = append(f.topics, t)
}

// resolvePartitions looks up the partitions of a request that names them all.
func (f *fetchHandler) resolvePartitions() {
	f.slots = make([]int, 0, f.partitionCount)
	f.errors = make([]error, 0, f.partitionCount)
	f.brokerRequest.Partitions = make([]broker.FetchPartition, 0, f.partitionCount)
	var reads topicAccess
	for i := range f.topics {
		t := &f.topics[i]
		for _, p := range t.partitions {
			partition, err := f.partition(t, p.index, &reads)
			f.errors = append(f.errors, err)
			if err != nil {
				f.slots = append(f.slots, -1)
				continue
			}
			t.name = partition.Topic().Name
			f.slots = append(f.slots, len(f.brokerRequest.Partitions))
			f.brokerRequest.Partitions = append(f.brokerRequest.Partitions, broker.FetchPartition{
				Partition: partition, Offset: record.Offset(p.offset), MaxBytes: int(p.maxBytes), LeaderEpoch: p.leaderEpoch,
			})
		}
	}
}

// partition finds a partition that the client may read.
func (f *fetchHandler) partition(t *fetchedTopic, index int32, reads *topicAccess) (*broker.Partition, error) {
	if f.request.version < 13 {
		if err := reads.check(f.request.connection, "fetch", access.Read, t.name); err != nil {
			return nil, err
		}
		return f.request.broker().Partition(t.name, index)
	}
	partition, err := f.request.broker().PartitionByID(t.id, index)
	if err == nil {
		err = reads.check(f.request.connection, "fetch", access.Read, partition.Topic().Name)
	}
	return partition, err
}

// fetchResponse is an encoded response. The stored batches are not copied into it, but sent between its
// parts.
type fetchResponse struct {
	responseWriter
	batchOffsets []int      // positions in bytes at which the batches go
	batches      [][][]byte // for each of batchOffsets
	total        int        // size of all batches
}

// respond encodes the response and writes it with the batches of result.
func (f *fetchHandler) respond(result *broker.FetchResult, rejection error) error {
	r := f.request
	out := &fetchResponse{flexible: r.version >= 12}
	out.bytes = appendResponseHeader(make([]byte, 0, 128+64*len(f.slots)), r.correlation, out.flexible)
	throttle := len(out.bytes)
	out.int32(0)
	if r.version >= 7 {
		out.int16(r.code(rejection))
		out.int32(f.session)
	}
	var leaders currentLeaders
	out.arrayLength(len(f.topics))
	for i := range f.topics {
		t := &f.topics[i]
		if r.version >= 13 {
			out.bytes = append(out.bytes, t.id[:]...)
		} else {
			out.string(t.name)
		}
		out.arrayLength(len(t.partitions))
		for j := range t.partitions {
			p := broker.FetchedPartition{Err: f.errors[t.first+j], HighWatermark: -1, LogStartOffset: -1, StableOffset: -1}
			if slot := f.slots[t.first+j]; slot >= 0 && p.Err == nil {
				p = result.Partitions[slot]
				f.countFetched(t, &p)
			}
			f.appendPartition(out, t, t.partitions[j].index, &p, &leaders)
		}
		out.emptyTags()
	}
	if r.version >= 16 {
		leaders.appendBrokers(&out.responseWriter, r.connection, 0)
	} else {
		out.emptyTags()
	}
	binary.BigEndian.PutUint32(out.bytes, uint32(len(out.bytes)-4+out.total))
	if r.quota != nil {
		r.quota.throttleFetch(out)
		binary.BigEndian.PutUint32(out.bytes[throttle:], uint32(r.quota.milliseconds()))
	}
	return r.connection.write(out.pieces())
}

// appendPartition appends one partition of the response.
func (f *fetchHandler) appendPartition(out *fetchResponse, t *fetchedTopic, index int32, p *broker.FetchedPartition, leaders *currentLeaders) {
	r := f.request
	code := r.recordCode(p.Err, partitionErrorCode(p.Err))
	out.int32(index)
	out.int16(code)
	out.int64(int64(p.HighWatermark))
	out.int64(int64(p.StableOffset))
	if r.version >= 5 {
		out.int64(int64(p.LogStartOffset))
	}
	if f.isolation == 1 {
		out.arrayLength(len(p.Aborted))
		for i := range p.Aborted {
			out.int64(p.Aborted[i].ProducerID)
			out.int64(int64(p.Aborted[i].First))
			out.emptyTags()
		}
	} else {
		out.nullArray()
	}
	if r.version >= 11 {
		out.int32(cmp.Or(p.ReadReplica, -1))
	}
	n := p.Bytes()
	out.arrayLength(n)
	if n > 0 {
		out.batchOffsets = append(out.batchOffsets, len(out.bytes))
		out.batches = append(out.batches, p.Batches)
		out.total += n
	}
	const notLeader = 6
	if r.version >= 12 && code == notLeader {
		leaders.appendLeader(&out.responseWriter, r.connection, 1, t.name, index)
		return
	}
	out.emptyTags()
}

// countFetched adds a partition of the response to the topic's metrics.
func (f *fetchHandler) countFetched(t *fetchedTopic, p *broker.FetchedPartition) {
	if bytes := p.Bytes(); bytes > 0 {
		counters := f.request.connection.server.metrics.Topic(t.name)
		counters.FetchedBytes.Add(int64(bytes))
		counters.FetchedRecords.Add(p.Records)
		if p.FromFollower {
			f.request.connection.server.metrics.FollowerBytes.Add(int64(bytes))
		}
	}
}

// pieces returns the response as it is sent, and its size.
func (r *fetchResponse) pieces() (net.Buffers, int) {
	count := len(r.batches) + 1
	for _, batches := range r.batches {
		count += len(batches)
	}
	out := make(net.Buffers, 0, count)
	start := 0
	for i, cut := range r.batchOffsets {
		out = append(out, r.bytes[start:cut])
		out = append(out, r.batches[i]...)
		start = cut
	}
	if start < len(r.bytes) {
		out = append(out, r.bytes[start:])
	}
	return out, len(r.bytes) + r.total
}
