package kafka

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// Produce (key 0), versions 3 to 12.
//
// Behaviour: the records of a partition must be exactly one batch of format 2. It is read from the socket
// directly into the frame in which it is stored, and its CRC is checked once. acks 1 means the same as acks
// -1: committed. acks 0 gets no response; an error then closes the connection, as in Kafka, so that the
// client looks for the leader. A batch that is not decided within the request's timeout (see produceTimeout)
// gets REQUEST_TIMED_OUT; it may still be committed.
//
// In flexible versions, a partition may have the tagged field 21332 with the expected version of its stream:
// an int64, as in broker.Expected. (KIP-482 allows such fields for private use.) The partition's response
// then has a tagged field with the same number: an int64 with the version of the first record or, after
// INVALID_RECORD, the current version of the stream, and an int8 that is 1 when the records had been appended
// before. It allows Go clients to append to streams without HTTP. The expected version is not stored.
// With the tagged field history.Tag, the batch is rejected unless that is the cluster's present history.
// With record.PlacementTag, it is a placed batch for a closed topic.
//
// Versions: 8 adds errors for single records; 9 is flexible; 10 adds the current leader to NOT_LEADER
// (KIP-951); since 12 a partition need not be added to the producer's transaction before (KIP-890). ApiVersions also reports versions 0 to 2, which are not served (see apiTable).

const (
	// minProduceVersion is the first version that is served.
	minProduceVersion = 3
	// maxKeptNames bounds the names that an idle connection keeps, in bytes.
	maxKeptNames = 1 << 10
	// tagExpected is the tagged field of a partition with the expected version of its stream.
	tagExpected = 21332
)

// produceState is what a connection keeps between Produce requests.
type produceState struct {
	find     func(topic string, index int32) (partition *broker.Partition, largest int, err error)
	send     func([]broker.ProduceBatch)
	batches  []broker.ProduceBatch // collected for submitBatches
	reserved int64                 // bytes of Server.requestMemory for batches
	memory   batchMemory

	topicName       string // of the previous topic, to reuse the string
	transactionalID string // of the previous request with one, likewise
	timed           bool   // send counts its time for the client's quota

	auditedCopies map[record.TopicID]bool // the closed topics for which the audit log has this connection
}

// newProducer returns the state of a connection that produces to b.
func newProducer(c *connection, b *broker.Broker) *produceState {
	var writes topicAccess
	find := func(topic string, index int32) (*broker.Partition, int, error) {
		if err := writes.check(c, "produce", access.Write, topic); err != nil {
			return nil, 0, err
		}
		if meta.IsInternal(topic) {
			return nil, 0, internalTopic(topic)
		}
		partition, err := b.Partition(topic, index)
		if err != nil {
			return nil, 0, err
		}
		return partition, partition.MaxBatchBytes(), nil
	}
	return &produceState{find: find, send: b.Produce}
}

// produceDecoder decodes one Produce request while it is read.
type produceDecoder struct {
	*produceState
	connection     *connection
	source         *connReader
	flexible       bool
	response       *produceResponse
	quota          *quotaUse // nil without quotas
	partitionCount int       // so far
	transactional  bool      // the request has a transactional id
	rejection      error     // of all batches
}

// produce reads a Produce request and submits its batches to the broker. An error closes the connection.
func (c *connection) produce(api *api, h header) error {
	err := c.waitUntil(func() bool { return !c.busy && len(c.pending) < c.server.limits.InFlight })
	if err != nil {
		return err
	}
	if err := c.admit(h, c.reader.remaining); err != nil {
		return err
	}
	if c.producer == nil {
		c.producer = newProducer(c, c.server.config.Broker)
		// Ends when the connection is closed.
		c.workers.Go(c.writeProduceResponses)
	}
	response, size := c.addPendingProduce(api, h), c.reader.remaining
	p := produceDecoder{produceState: c.producer, connection: c, source: c.reader, flexible: h.version >= api.flexible, response: response}
	err = p.decode()
	p.submitBatches()
	if len(p.topicName)+len(p.transactionalID) > maxKeptNames {
		p.topicName, p.transactionalID = "", ""
	}
	if err != nil {
		api.metrics.Errors.Add(1)
		return fmt.Errorf("produce version %d: %w", h.version, err)
	}
	if p.quota != nil {
		response.throttle = p.quota.throttleProduce(size, response.acks != 0)
	}
	response.readAt = time.Now()
	c.setDeadline(response)
	response.finish()
	return nil
}

// checkTransactionalID returns an error unless the client may produce with a transactional id.
func (c *connection) checkTransactionalID(id string) error {
	config := c.server.config.Access
	if config == nil || config.Allows(&c.client, "produce", access.Write, access.Resource{Type: access.TransactionalID, Name: id}) {
		return nil
	}
	return errTransactionAccess
}

// addPendingProduce adds the response of a new Produce request to those that are pending.
func (c *connection) addPendingProduce(api *api, h header) *produceResponse {
	c.mu.Lock()
	defer c.mu.Unlock()
	var pr *produceResponse
	if last := len(c.responsePool) - 1; last >= 0 {
		pr, c.responsePool[last] = c.responsePool[last], nil
		c.responsePool = c.responsePool[:last]
	} else {
		pr = &produceResponse{connection: c}
	}
	pr.api, pr.version, pr.correlation, pr.acks, pr.throttle = api, h.version, h.correlation, 0, 0
	pr.undecided.Store(1) // the reader, until produce calls finish
	c.pending = append(c.pending, pr)
	return pr
}

// decode reads the whole request. So far, its header was only peeked at.
func (p *produceDecoder) decode() error {
	if err := p.source.skip(headerBytes); err != nil {
		return err
	}
	clientID, err := p.nullableString(false)
	if err != nil {
		return err
	}
	if quotas := p.connection.server.quotas(); quotas != nil {
		p.quota = p.connection.startProduceQuota(quotas, clientID)
	}
	if err := p.tags(); err != nil {
		return err
	}
	transactionalID, err := p.nullableString(p.flexible)
	if err != nil {
		return err
	}
	if p.transactional = len(transactionalID) > 0; p.transactional {
		if p.transactionalID != string(transactionalID) {
			p.transactionalID = string(transactionalID)
		}
		p.rejection = p.connection.checkTransactionalID(p.transactionalID)
	}
	fixed, err := p.source.next(6)
	if err != nil {
		return err
	}
	p.response.acks = int16(binary.BigEndian.Uint16(fixed))
	p.response.timeout = produceTimeout(int32(binary.BigEndian.Uint32(fixed[2:])))
	if p.quota != nil {
		if err := p.quota.awaitProduceTurn(p.response.acks != 0); err != nil {
			return err
		}
	}
	topics, err := p.arrayLength(p.minBytes(2, 4))
	if err != nil {
		return err
	}
	if topics > maxPartitions {
		return fmt.Errorf("%d topics, limit %d: %w", topics, maxPartitions, errMalformed)
	}
	for range topics {
		if err := p.topic(); err != nil {
			return err
		}
	}
	if err := p.tags(); err != nil {
		return err
	}
	return p.source.skip(p.source.remaining)
}

// minBytes returns the minimum size of a structure with two length fields. In versions that are not flexible,
// lengths and others are the sizes of these fields and of its other fields.
func (p *produceDecoder) minBytes(lengths, others int) int {
	if p.flexible {
		return 3 // one byte for each length and one for the tagged fields
	}
	return lengths + others
}

func (p *produceDecoder) topic() error {
	name, err := p.nullableString(p.flexible)
	if err != nil {
		return err
	}
	if string(name) != p.topicName { // usually the topic is the same as in the previous request
		p.topicName = string(name)
	}
	topic := p.response.addTopic(p.topicName)
	partitions, err := p.arrayLength(p.minBytes(4, 4))
	if err != nil {
		return err
	}
	if p.partitionCount += partitions; p.partitionCount > maxPartitions {
		return fmt.Errorf("%d partitions, limit %d: %w", p.partitionCount, maxPartitions, errMalformed)
	}
	for i := range partitions {
		if err := p.partition(topic, partitions-i); err != nil {
			return err
		}
	}
	return p.tags()
}

// partition reads one partition of topic. remaining is how many are left, including this one.
func (p *produceDecoder) partition(topic *producedTopic, remaining int) error {
	b, err := p.source.next(4)
	if err != nil {
		return err
	}
	slot := topic.add(p.response, int32(binary.BigEndian.Uint32(b)), remaining)
	size, err := p.blobLength()
	if err != nil {
		return err
	}
	partition, rejection := p.lookupPartition(topic.name, slot.index, size)
	if rejection != nil {
		slot.setError(rejection)
		if err := p.source.skip(size); err != nil {
			return err
		}
		return p.tags()
	}
	accepted, err := p.batch(slot, partition, size)
	if err != nil {
		return err
	}
	conditions, err := p.conditionTags()
	if err != nil {
		if accepted { // the connection ended before the condition
			p.withdrawLastBatch(err)
		}
		return err
	}
	if accepted {
		if err := p.setConditions(slot, &conditions); err != nil {
			p.withdrawLastBatch(err)
		}
	}
	// A client's departure shows only behind its data, so a request that may have waited is read in whole first.
	isDue := p.reserved >= transactionalBatchBytes || p.reserved >= produceBatchBytes && !p.transactional
	if isDue && !p.connection.mayHaveWaited() {
		p.submitBatches()
	}
	return nil
}

// setConditions gives the batch that was collected last its conditions, or returns why it is rejected.
func (p *produceDecoder) setConditions(slot *producedPartition, c *batchConditions) error {
	if c.counted.given && history.ID(c.counted.value) != p.connection.server.config.Broker.View().Lineage().Present() {
		return fmt.Errorf("%w: %w", history.ErrLost, apierr.ErrPolicyViolation)
	}
	batch := &p.batches[len(p.batches)-1]
	if c.expected.given {
		slot.conditional = true
		batch.Conditional, batch.Expected = true, broker.Expected(c.expected.value)
	}
	if batch.Placement = c.placement; c.placement != nil {
		return p.authorizePlacement(batch.Partition.Topic())
	}
	return nil
}

// lookupPartition finds a partition and rejects batches that need not be read, so that nothing is allocated
// for a batch that is too large for its topic.
func (p *produceDecoder) lookupPartition(topic string, index int32, size int) (*broker.Partition, error) {
	if acks := p.response.acks; acks < -1 || acks > 1 {
		return nil, errAcks
	}
	if p.rejection != nil {
		return nil, p.rejection
	}
	partition, largest, err := p.find(topic, index)
	if err != nil {
		return nil, err
	}
	if size < record.BatchHeaderBytes {
		return nil, errOneBatch
	}
	if size > min(largest, frame.MaxBytes) {
		return nil, fmt.Errorf("batch of %d bytes, the topic takes %d (max.message.bytes, but never more than %d): %w",
			size, largest, meta.MaxMessageBytes, apierr.ErrMessageTooLarge)
	}
	return partition, nil
}

// batch reads a batch into a frame and, if it is valid, collects it for the broker.
func (p *produceDecoder) batch(slot *producedPartition, partition *broker.Partition, size int) (accepted bool, err error) {
	server, left := p.connection.server, p.source.remaining
	cost := p.memory.cost(size, left)
	if cost > 0 && !server.requestMemory.TryAcquire(cost) {
		p.submitBatches() // holding memory while waiting for more could deadlock
		cost = p.memory.cost(size, left)
		if err := server.requestMemory.Acquire(p.connection.ctx, cost, server.limits.Wait); err != nil {
			return false, err
		}
	}
	p.reserved += cost
	b, memory := p.memory.get(server.config.Pool, size, left)
	if err := p.source.read(b); err != nil {
		memory.Release()
		return false, err
	}
	batch := record.Batch(b)
	if err := checkBatch(batch, p.response.version); err != nil {
		memory.Release()
		slot.setError(err)
		return false, nil
	}
	if batch.IsTransactional() && !p.transactional { // or anybody could add to the transaction of somebody else
		memory.Release()
		slot.setError(errTransactionAccess)
		return false, nil
	}
	slot.batchBytes, slot.records = int32(size), batch.RecordCount()
	p.response.undecided.Add(1)
	produced := broker.ProduceBatch{Partition: partition, Batch: batch, Frame: memory, Receiver: slot, AnyMajority: p.response.acks != -1}
	produced.NoAcks = p.response.acks == 0
	if p.transactional {
		const joinsVersion = 12
		produced.TransactionalID, produced.JoinsTransaction = p.transactionalID, p.response.version >= joinsVersion
	}
	p.batches = append(p.batches, produced)
	return true, nil
}

// withdrawLastBatch takes back the batch that was collected last.
func (p *produceDecoder) withdrawLastBatch(reason error) {
	last := len(p.batches) - 1
	p.batches[last].Frame.Release()
	p.batches[last].Receiver.Done(broker.ProduceResult{Err: reason, BaseOffset: -1, LogStartOffset: -1, LogAppendTime: -1})
	p.batches[last] = broker.ProduceBatch{}
	p.batches = p.batches[:last]
}

// checkBatch checks that b is a single batch that clients may produce.
func checkBatch(b record.Batch, version int16) error {
	if b.Magic() > 2 {
		return fmt.Errorf("format %d: %w", b.Magic(), record.ErrCorrupt)
	}
	if b.Magic() != 2 {
		return fmt.Errorf("format %d: %w", b.Magic(), errOneBatch)
	}
	if n := b.Bytes(); n >= record.BatchHeaderBytes && n < len(b) {
		return fmt.Errorf("batch of %d bytes in %d: %w", n, len(b), errOneBatch)
	}
	if err := record.CheckBatch(b); err != nil {
		return err
	}
	const zstdVersion = 7
	if version < zstdVersion && b.Codec() == record.CodecZstd {
		return fmt.Errorf("zstd in version %d of produce: %w", version, apierr.ErrUnsupportedCompression)
	}
	if b.IsControl() {
		return fmt.Errorf("clients may not write control records: %w", apierr.ErrInvalidRecord)
	}
	return nil
}

// submitBatches passes the collected batches to the broker, which may block, and releases their memory
// reservation.
func (p *produceDecoder) submitBatches() {
	if p.response.acks != 0 && p.connection.hasGivenUp() {
		for len(p.batches) > 0 {
			p.withdrawLastBatch(apierr.ErrTimedOut)
		}
	}
	if len(p.batches) > 0 {
		p.send(p.batches)
		clear(p.batches)
		p.batches = p.batches[:0]
	}
	p.memory.release()
	p.connection.server.requestMemory.Release(p.reserved)
	p.reserved = 0
}

// nullableString reads a string that may be null. It is valid until the next read.
func (p *produceDecoder) nullableString(compact bool) ([]byte, error) {
	var n int
	if compact {
		length, err := p.uvarint()
		if err != nil {
			return nil, err
		}
		n = int(length) - 1
	} else {
		b, err := p.source.next(2)
		if err != nil {
			return nil, err
		}
		n = int(int16(binary.BigEndian.Uint16(b)))
	}
	if n < -1 || n > maxStringBytes {
		return nil, fmt.Errorf("string of %d bytes: %w", n, errMalformed)
	}
	return p.source.next(max(n, 0))
}

func (p *produceDecoder) uvarint() (uint32, error) {
	var x uint64
	for shift := 0; shift < 35; shift += 7 {
		b, err := p.source.next(1)
		if err != nil {
			return 0, err
		}
		x |= uint64(b[0]&0x7f) << shift
		if b[0] < 0x80 {
			if x > 1<<32-1 {
				break
			}
			return uint32(x), nil
		}
	}
	return 0, fmt.Errorf("varint: %w", errMalformed)
}

// arrayLength reads the length of an array whose elements have at least minBytes each.
func (p *produceDecoder) arrayLength(minBytes int) (int, error) {
	n, err := p.length()
	if err == nil && (n < 0 || n > p.source.remaining/minBytes) {
		err = fmt.Errorf("array of %d elements in %d bytes: %w", n, p.source.remaining, errMalformed)
	}
	return n, err
}

// blobLength reads the length of a partition's records, 0 for null.
func (p *produceDecoder) blobLength() (int, error) {
	n, err := p.length()
	if err == nil && (n < -1 || n > p.source.remaining) {
		err = fmt.Errorf("records of %d bytes in %d: %w", n, p.source.remaining, errMalformed)
	}
	return max(n, 0), err
}

func (p *produceDecoder) length() (int, error) {
	if p.flexible {
		n, err := p.uvarint()
		return int(n) - 1, err
	}
	b, err := p.source.next(4)
	if err != nil {
		return 0, err
	}
	return int(int32(binary.BigEndian.Uint32(b))), nil
}

// tags skips the tagged fields at the end of a structure, which only flexible versions have.
func (p *produceDecoder) tags() error {
	_, err := p.conditionTags()
	return err
}

// A taggedInt64 is an optional tagged field.
type taggedInt64 struct {
	value int64
	given bool
}

// batchConditions are the tagged fields of a partition.
type batchConditions struct {
	expected  taggedInt64 // the version of the batch's stream
	counted   taggedInt64 // the history in which that was counted
	placement *record.Placement
}

// conditionTags is tags, but returns those that it knows.
func (p *produceDecoder) conditionTags() (c batchConditions, err error) {
	if !p.flexible {
		return c, nil
	}
	count, err := p.uvarint()
	if err != nil {
		return c, err
	}
	if count > maxTags {
		return c, fmt.Errorf("%d tags, limit %d: %w", count, maxTags, errMalformed)
	}
	for range count {
		tag, err := p.uvarint()
		if err != nil {
			return c, err
		}
		size, err := p.uvarint()
		if err != nil {
			return c, err
		}
		field := &c.expected
		if tag == history.Tag {
			field = &c.counted
		}
		switch {
		case size > maxTagBytes:
			return c, fmt.Errorf("tag of %d bytes, limit %d: %w", size, maxTagBytes, errMalformed)
		case tag == record.PlacementTag:
			if c.placement, err = p.placement(size); err != nil {
				return c, err
			}
		case tag != tagExpected && tag != history.Tag:
			if err := p.source.skip(int(size)); err != nil {
				return c, err
			}
		case size != 8 || field.given:
			return c, fmt.Errorf("tag %d of %d bytes, wanted one of 8: %w", tag, size, errMalformed)
		default:
			value, err := p.source.next(8)
			if err != nil {
				return c, err
			}
			field.value, field.given = int64(binary.BigEndian.Uint64(value)), true
		}
	}
	return c, nil
}

func (p *produceDecoder) placement(size uint32) (*record.Placement, error) {
	if size != record.PlacementBytes {
		return nil, fmt.Errorf("placement of %d bytes: %w", size, errMalformed)
	}
	value, err := p.source.next(record.PlacementBytes)
	if err != nil {
		return nil, err
	}
	return new(record.ParsePlacement([record.PlacementBytes]byte(value))), nil
}
