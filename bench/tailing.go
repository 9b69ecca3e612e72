package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// timeBytes is the size of the time at the start of a value.
const timeBytes = 8

// withTime returns a copy of a value that begins with the time at which the record was to be sent.
func withTime(value []byte, due time.Time) []byte {
	value = bytes.Clone(value)
	binary.LittleEndian.PutUint64(value, uint64(due.UnixNano()))
	return value
}

// A tailingConsumer reads a topic while it is written, and measures the latency from the producer to it.
type tailingConsumer struct {
	kafka    *kgo.Client
	latency  *histogram
	since    *atomic.Int64 // records that were sent before this time, in nanoseconds since 1970, do not count; 0: none does
	received atomic.Int64  // records that count
	warm     atomic.Int64  // the others
	failed   chan error    // capacity 1
}

// run reads until ctx ends.
func (c *tailingConsumer) run(ctx context.Context) {
	for {
		fetches := c.kafka.PollFetches(ctx)
		now := time.Now()
		if ctx.Err() != nil {
			return
		}
		if err := fetches.Err(); err != nil {
			c.failed <- err
			return
		}
		since := c.since.Load()
		fetches.EachRecord(func(record *kgo.Record) {
			if len(record.Value) < timeBytes { // written by createTopic
				return
			}
			sent := int64(binary.LittleEndian.Uint64(record.Value))
			if since == 0 || sent < since {
				c.warm.Add(1)
				return
			}
			c.latency.Record(now.Sub(time.Unix(0, sent)))
			c.received.Add(1)
		})
	}
}

// tail measures a producer with tailing consumers: the latency of acknowledgements, and that from end to end.
func (r *run) tail(ctx context.Context) error {
	return r.withTopic(ctx, nil, func(c *Cluster, topic string) error {
		f, err := r.produceAndTail(ctx, c, topic)
		if err != nil {
			return err
		}
		return r.report(f)
	})
}

func (r *run) produceAndTail(ctx context.Context, c *Cluster, topic string) (f measurement, err error) {
	var since atomic.Int64
	latency := newHistogram()
	reading, cancel := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()
	consumers := make([]*tailingConsumer, r.config.Clients)
	for i := range consumers {
		cl, err := connect(c, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		if err != nil {
			return f, err
		}
		defer cl.Close()
		consumer := &tailingConsumer{kafka: cl, latency: latency, since: &since, failed: make(chan error, 1)}
		consumers[i] = consumer
		readers.Go(func() { consumer.run(reading) }) // cancel stops it
	}
	p, err := newProducer(c, topic, r.config)
	if err != nil {
		return f, err
	}
	defer p.Close()
	r.reportProgress("warm up", 0)
	if err := p.Warm(ctx, r.config.Warm); err != nil {
		return f, err
	}
	warm := func(c *tailingConsumer) int64 { return c.warm.Load() }
	if err := awaitConsumers(ctx, consumers, warm, r.config.Warm); err != nil {
		return f, err
	}
	f, err = r.measure(ctx, c, func(m *meter) error {
		since.Store(time.Now().UnixNano())
		if err := p.Run(ctx, m, func(sent int64) { r.reportProgress("measure", float64(sent)/float64(r.config.Records)) }); err != nil {
			return err
		}
		received := func(c *tailingConsumer) int64 { return c.received.Load() }
		return awaitConsumers(ctx, consumers, received, m.records.Load())
	})
	if err == nil {
		f.figures.addEndToEnd(latency)
	}
	return f, err
}

// addEndToEnd adds the latencies from the producers to the consumers.
func (f Figures) addEndToEnd(latency *histogram) {
	for _, point := range latency.Distribution() {
		switch point.Q {
		case 0.5:
			f[FigureEndToEndP50] = point.Ms
		case 0.99:
			f[FigureEndToEndP99] = point.Ms
		}
	}
}

// tailTimeout is how long consumers may take to read what was acknowledged.
const tailTimeout = 30 * time.Second

// awaitConsumers waits until each has read a number of records.
func awaitConsumers(ctx context.Context, consumers []*tailingConsumer, count func(*tailingConsumer) int64, want int64) error {
	ctx, cancel := context.WithTimeout(ctx, tailTimeout)
	defer cancel()
	for i, c := range consumers {
		for count(c) < want {
			select {
			case err := <-c.failed:
				return fmt.Errorf("consumer %d: %w", i+1, err)
			case <-ctx.Done():
				return fmt.Errorf("consumer %d has read %d of %d records: %w", i+1, count(c), want, ctx.Err())
			case <-time.After(pollInterval):
			}
		}
	}
	return nil
}
