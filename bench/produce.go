package bench

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The settings of the client, which are the same for every peer.
const (
	clientBatchBytes = 1<<20 - 1000 // Kafka's default limit for a batch, less its framing
	clientBuffer     = 20_000       // records
	// stickyBytes is how much the client writes to one partition before it changes to another, if records have no key.
	stickyBytes = 1 << 16
	// recordSlab is how many records are allocated at once.
	recordSlab = 256
	// clockEvery is for how many records of a bulk load the clock is read once. Reading it costs as much as all other work per record
	// here. The time is then a few microseconds old, which does not matter for latencies of milliseconds.
	clockEvery = 8
)

// A producer is the client for all peers with Kafka's protocol.
type producer struct {
	kafka  *kgo.Client
	config Config
	value  []byte
	keys   [][]byte
	random *rand.Rand
	slab   []kgo.Record

	stopped atomic.Bool
}

// newProducer returns a client that writes the workload's records to a topic. The caller closes it.
func newProducer(c *Cluster, topic string, config Config, more ...kgo.Opt) (*producer, error) {
	batchBytes := cmp.Or(config.BatchBytes, clientBatchBytes)
	options := []kgo.Opt{
		kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(config.Linger), kgo.ProducerBatchMaxBytes(int32(batchBytes)),
		kgo.MaxBufferedRecords(clientBuffer), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RequiredAcks(kgo.AllISRAcks()),
	}
	if config.Keys == 0 {
		options = append(options, kgo.RecordPartitioner(kgo.UniformBytesPartitioner(min(stickyBytes, batchBytes), true, true, nil)))
	}
	cl, err := connect(c, append(options, more...)...)
	if err != nil {
		return nil, err
	}
	p := &producer{kafka: cl, config: config, value: make([]byte, config.RecordBytes), random: rand.New(rand.NewPCG(1, 2))}
	for i := range p.value {
		p.value[i] = byte('a' + p.random.IntN(26))
	}
	p.keys = make([][]byte, config.Keys)
	for i := range p.keys {
		p.keys[i] = fmt.Appendf(nil, "k%07d", i)
	}
	return p, nil
}

func (p *producer) Close() { p.kafka.Close() }

// seed gives the producer its own sequence of keys.
func (p *producer) seed(n uint64) { p.random = rand.New(rand.NewPCG(n, 0)) }

// Stop makes Run send no more records.
func (p *producer) Stop() { p.stopped.Store(true) }

// record returns the next record. It has a timestamp, so that the client does not read the clock again.
func (p *producer) record(at time.Time) *kgo.Record {
	if len(p.slab) == 0 {
		p.slab = make([]kgo.Record, recordSlab)
	}
	r := &p.slab[0]
	p.slab = p.slab[1:]
	r.Value, r.Timestamp = p.value, at
	if p.config.Kind == KindTail {
		r.Value = withTime(p.value, at)
	}
	if len(p.keys) > 0 {
		r.Key = p.keys[p.random.IntN(len(p.keys))]
	}
	return r
}

// Warm sends records as fast as possible, without measuring them, and waits until they are acknowledged.
func (p *producer) Warm(ctx context.Context, records int64) error {
	return p.send(ctx, records, func() *kgo.Record { return p.record(time.Now()) })
}

// send is Warm for the records that next returns.
func (p *producer) send(ctx context.Context, records int64, next func() *kgo.Record) error {
	var refused error // written only by the client's goroutine for callbacks, and read after Flush
	for range records {
		if err := ctx.Err(); err != nil {
			return err
		}
		p.kafka.Produce(ctx, next(), func(_ *kgo.Record, err error) {
			if err != nil && refused == nil {
				refused = err
			}
		})
	}
	if err := p.kafka.Flush(ctx); err != nil {
		return fmt.Errorf("send records: %w", err)
	}
	if refused != nil {
		return fmt.Errorf("send records: %w", refused)
	}
	return nil
}

// Run sends the workload's records on schedule and waits for all
// responses. It calls progress from time to time with the number of records sent.
func (p *producer) Run(ctx context.Context, m *meter, progress func(sent int64)) error {
	var slots chan struct{}
	if p.config.Outstanding > 0 {
		slots = make(chan struct{}, p.config.Outstanding)
	}
	plan := schedule{start: time.Now(), rate: p.config.Rate}
	bulk := p.config.Rate == 0 && slots == nil
	var due time.Time
	for i := range p.config.Records {
		if slots != nil {
			select {
			case slots <- struct{}{}:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if !bulk || i%clockEvery == 0 {
			var err error
			if due, err = plan.wait(ctx, i); err != nil {
				return err
			}
		}
		if p.config.Limit > 0 && due.Sub(plan.start) > p.config.Limit || p.stopped.Load() {
			break
		}
		if i%1024 == 0 {
			progress(i)
		}
		scheduled := due
		p.kafka.Produce(ctx, p.record(due), func(_ *kgo.Record, err error) {
			m.acknowledged(scheduled, len(p.value), err)
			if slots != nil {
				<-slots
			}
		})
	}
	if err := p.kafka.Flush(ctx); err != nil {
		return fmt.Errorf("wait for the last responses: %w", err)
	}
	return nil
}
