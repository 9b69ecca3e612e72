package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ProducerConfig configures a Producer. The zero value is right for services.
type ProducerConfig struct {
	// BufferBytes bounds the records that are not sent yet; ProduceAsync blocks above it. Default 64 MiB.
	BufferBytes int
	// CreateTopics lets a record create its topic, if the server allows that.
	CreateTopics bool
	// BatchBytes bounds a batch before compression, and so the largest record. It should not exceed
	// the topics' max.message.bytes. Default 1,000,012.
	BatchBytes int32
}

// A Producer writes records. It is idempotent, waits for a majority, and picks partitions by the murmur2 hash of the
// key, as Kafka clients do by default.
type Producer struct {
	client *Client
	kafka  *kgo.Client
}

// Producer opens a producer. The caller closes it.
func (c *Client) Producer(config ProducerConfig) (*Producer, error) {
	if config.BufferBytes <= 0 {
		config.BufferBytes = 64 << 20
	}
	options := []kgo.Opt{kgo.RequiredAcks(kgo.AllISRAcks()), kgo.MaxBufferedBytes(config.BufferBytes)}
	options = append(options, kgo.ProducerOnDataLossDetected(func(topic string, partition int32) {
		c.config.Logger.Error("the cluster has lost acknowledged records, as after a restore or a recovery", "topic", topic, "partition", partition)
	}))
	if config.BatchBytes > 0 {
		options = append(options, kgo.ProducerBatchMaxBytes(config.BatchBytes))
	}
	if config.CreateTopics {
		options = append(options, kgo.AllowAutoTopicCreation())
	}
	k, err := c.kafka(options...)
	if err != nil {
		return nil, err
	}
	return &Producer{client: c, kafka: k}, nil
}

// Produce stores the records and sets their Partition, Offset and LeaderEpoch. It returns when all are stored, or with
// the first error; records of other partitions, and earlier ones of the same partition, may be stored then. It retries
// while the cluster has no leader, until ctx ends. A record that is in flight then is waited for, since its outcome is
// unknown.
func (p *Producer) Produce(ctx context.Context, records ...*Record) error {
	wires, finish := make([]*kgo.Record, len(records)), make(map[*kgo.Record]func(error) error, len(records))
	for i, r := range records {
		wire, done := p.prepare(ctx, r)
		wires[i], finish[wire] = wire, done
	}
	var first error
	for _, result := range p.kafka.ProduceSync(ctx, wires...) { // Unlike Produce, it does not wait for further records.
		first = cmp.Or(first, finish[result.Record](result.Err))
	}
	return first
}

// ProduceAsync queues one record, blocking while the buffer is full, and calls done once, from another goroutine and in
// order per partition. done must not block.
func (p *Producer) ProduceAsync(ctx context.Context, r *Record, done func(*Record, error)) {
	wire, finish := p.prepare(ctx, r)
	p.kafka.Produce(ctx, wire, func(_ *kgo.Record, err error) {
		if err = finish(err); done != nil {
			done(r, err)
		}
	})
}

// prepare returns a record as it is sent, and the function that takes the outcome and returns the caller's error.
func (p *Producer) prepare(ctx context.Context, r *Record) (wire *kgo.Record, finish func(error) error) {
	if p.client.tracer.On(ctx) {
		return p.prepareTraced(ctx, r)
	}
	wire = r.toKafka()
	return wire, func(err error) error { return r.setOutcome(wire, err) }
}

func (r *Record) setOutcome(wire *kgo.Record, err error) error {
	if errors.Is(err, kerr.PolicyViolation) { // franz-go drops the node's message.
		err = fmt.Errorf("the topic is closed while it is being copied, or the record breaks a rule of its event store: %w", err)
	}
	if errors.Is(err, kerr.InvalidRecord) {
		if _, isDelayed := r.Header(dueHeader); isDelayed {
			const advice = "send later jobs to a separate topic with a longer retention"
			err = fmt.Errorf("a delay must be a valid time within the topic's retention.ms; %s: %w", advice, err)
		}
	}
	if err != nil {
		return fmt.Errorf("produce to %s: %w", r.Topic, err)
	}
	r.Partition, r.Offset, r.LeaderEpoch, r.Time = wire.Partition, wire.Offset, wire.LeaderEpoch, wire.Timestamp
	return nil
}

// Flush waits until all queued records are stored or have failed.
func (p *Producer) Flush(ctx context.Context) error {
	if err := p.kafka.Flush(ctx); err != nil {
		return fmt.Errorf("flush producer: %w", err)
	}
	return nil
}

// Close drops queued records (call Flush first) and closes the connections.
func (p *Producer) Close() { p.kafka.Close() }
