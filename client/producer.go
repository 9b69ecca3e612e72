package client

import (
	"context"
	"errors"
	"fmt"
	"sync"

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
	var (
		mu    sync.Mutex // guards first
		first error
		wait  sync.WaitGroup
	)
	for _, r := range records {
		wait.Add(1)
		p.ProduceAsync(ctx, r, func(_ *Record, err error) {
			defer wait.Done()
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				if first == nil {
					first = err
				}
			}
		})
	}
	wait.Wait()
	return first
}

// ProduceAsync queues one record, blocking while the buffer is full, and calls done once, from another goroutine and in
// order per partition. done must not block.
func (p *Producer) ProduceAsync(ctx context.Context, r *Record, done func(*Record, error)) {
	if p.client.tracer.On(ctx) {
		p.produceTraced(ctx, r, done)
	} else {
		p.produce(ctx, r.toKafka(), r, done)
	}
}

func (p *Producer) produce(ctx context.Context, wire *kgo.Record, r *Record, done func(*Record, error)) {
	p.kafka.Produce(ctx, wire, func(k *kgo.Record, err error) {
		if errors.Is(err, kerr.PolicyViolation) { // franz-go drops the node's message.
			err = fmt.Errorf("the topic is closed while it is being copied, or the record breaks a rule of its event store: %w", err)
		}
		if err != nil {
			err = fmt.Errorf("produce to %s: %w", r.Topic, err)
		} else {
			r.Partition, r.Offset, r.LeaderEpoch, r.Time = k.Partition, k.Offset, k.LeaderEpoch, k.Timestamp
		}
		if done != nil {
			done(r, err)
		}
	})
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
