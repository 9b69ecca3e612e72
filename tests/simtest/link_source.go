package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

// A linked topic begins with firstPartitions, and may get one more.
const (
	firstPartitions = 2
	mostPartitions  = 3
)

// sourceProducers do all that happens in the source. They do one thing at a time, so that each outcome is known.
type sourceProducers struct {
	*migration
	plain, transactional *kgo.Client
	hasGrown             bool // orders has mostPartitions.
}

func (m *migration) withProducers(use func(*sourceProducers) error) error {
	manual := kgo.RecordPartitioner(kgo.ManualPartitioner())
	plain, err := kgo.NewClient(m.from.options(manual, kgo.ProducerBatchCompression(kgo.SnappyCompression()))...)
	if err != nil {
		return err
	}
	defer plain.Close()
	return m.from.withKafka(func(transactional *kgo.Client) error {
		return use(&sourceProducers{migration: m, plain: plain, transactional: transactional})
	}, manual, kgo.TransactionalID("shop"), kgo.TransactionTimeout(readWithin))
}

func (p *sourceProducers) createTopics(ctx context.Context) (err error) {
	c := p.from.stela()
	defer c.Close()
	for _, t := range p.topics {
		configs := map[string]string{"segment.ms": "60000"}
		if t.stamped {
			configs["message.timestamp.type"] = "LogAppendTime"
		}
		if t.compacted {
			configs = map[string]string{"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.1", "delete.retention.ms": "600000"}
		}
		err = errors.Join(err, c.CreateTopics(ctx, client.Topic{Name: t.name, Partitions: firstPartitions, Configs: configs}))
	}
	return err
}

// writeBacklog leaves a trimmed topic and a compacted one for the first link.
func (p *sourceProducers) writeBacklog(ctx context.Context) (err error) {
	for i := range 12 {
		err = errors.Join(err, p.transact(ctx, p.random, i%3 > 0, 0))
	}
	for err == nil && p.group.committedAt(0)+p.group.committedAt(1) == 0 {
		err = errors.Join(p.group.consume(ctx, p.from, p.random), ctx.Err())
	}
	return errors.Join(err, p.trim(ctx, p.random), sleep.For(ctx, time.Minute))
}

func (p *sourceProducers) step(ctx context.Context, random *rand.Rand) error {
	switch n := random.IntN(50); {
	case n == 0:
		p.count("source-power")
		_, err := powerOne(p.source, random)
		return errors.Join(err, p.source.AwaitQuiescence())
	case n == 1 && !p.hasGrown && !p.promoting.Load():
		return p.grow(ctx)
	case n < 6:
		return p.trim(ctx, random)
	case n < 25:
		return p.write(ctx, p.plain, random, true)
	}
	return p.transact(ctx, random, random.IntN(3) > 0, upTo(random, 3*time.Second))
}

// write sends a few records to one partition of each topic.
func (p *sourceProducers) write(ctx context.Context, c *kgo.Client, random *rand.Rand, commits bool) error {
	for _, t := range p.topics {
		partition := random.Int32N(firstPartitions)
		if t == p.orders && p.hasGrown {
			partition = random.Int32N(mostPartitions)
		}
		for i := range random.IntN(5) {
			id := fmt.Sprint(random.Uint32(), " ")
			r := &kgo.Record{
				Topic: t.name, Partition: partition, Timestamp: time.Now().Add(time.Duration(i)*time.Millisecond - time.Second),
				Key: fmt.Append(nil, "k", random.IntN(20)), Headers: []kgo.RecordHeader{{Key: "id", Value: []byte(id)}},
			}
			if random.IntN(6) > 0 {
				r.Value = []byte(strings.Repeat(id, random.IntN(8)))
			}
			c.Produce(ctx, r, func(r *kgo.Record, err error) {
				if err != nil {
					p.fail(fmt.Errorf("write to the source: %w", err))
				} else if commits {
					t.addCommitted(r)
				}
			})
		}
	}
	return c.Flush(ctx)
}

// transact lets the other producer write while the transaction is open.
func (p *sourceProducers) transact(ctx context.Context, random *rand.Rand, commits bool, open time.Duration) error {
	c := p.transactional
	return errors.Join(c.BeginTransaction(), p.write(ctx, c, random, commits), p.write(ctx, p.plain, random, true),
		sleep.For(ctx, open), c.EndTransaction(ctx, kgo.TransactionEndTry(commits)))
}

// promoteDuringTransaction begins the promotion while the source's ends stand still, but the last records are not committed.
func (p *sourceProducers) promoteDuringTransaction(ctx context.Context) error {
	c, ended := p.transactional, make(chan error, 1)
	if err := errors.Join(c.BeginTransaction(), p.write(ctx, c, p.random, true)); err != nil {
		return err
	}
	time.AfterFunc(upTo(p.random, 15*time.Second), func() { ended <- c.EndTransaction(ctx, kgo.TryCommit) })
	return errors.Join(p.promote(ctx), <-ended)
}

// trim deletes records that the group has consumed, whether or not they are copied.
func (p *sourceProducers) trim(ctx context.Context, random *rand.Rand) error {
	partition := random.Int32N(firstPartitions)
	start := p.group.committedAt(partition) - random.Int64N(5)
	if start <= p.orders.starts[partition].Load() || p.promoting.Load() {
		return nil
	}
	p.count("source-trim")
	p.orders.starts[partition].Store(start)
	return retryCall(ctx, func(ctx context.Context) error {
		deleted, err := kadm.NewClient(p.plain).DeleteRecords(ctx, kadm.Offsets{p.orders.name: {partition: {At: start}}})
		return errors.Join(err, deleted.Error())
	})
}

func (p *sourceProducers) grow(ctx context.Context) error {
	p.count("source-growth")
	grown, err := kadm.NewClient(p.plain).UpdatePartitions(ctx, mostPartitions, p.orders.name)
	p.hasGrown = true
	for _, c := range []*kgo.Client{p.plain, p.transactional} {
		time.Sleep(time.Second)
		c.ForceMetadataRefresh()
	}
	return errors.Join(err, grown.Error(), sleep.For(ctx, time.Second))
}
