package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// transactions measures one producer that commits transactions, one after the other. The latency is that of a whole transaction.
func (r *run) transactions(ctx context.Context) error {
	return r.withTopic(ctx, nil, func(c *Cluster, topic string) error { return r.commitTransactions(ctx, c, topic) })
}

func (r *run) commitTransactions(ctx context.Context, c *Cluster, topic string) error {
	p, err := newProducer(c, topic, r.config, kgo.TransactionalID(topic))
	if err != nil {
		return err
	}
	defer p.Close()
	size := int64(r.config.Transaction)
	err = r.warmUpWith(func() error {
		for range r.config.Warm / size {
			if err := p.Transaction(ctx); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	f, err := r.measure(ctx, c, func(m *meter) error {
		start, count := time.Now(), r.config.Records/size
		for i := range count {
			begin := time.Now()
			if r.config.Limit > 0 && begin.Sub(start) > r.config.Limit {
				break
			}
			if err := p.Transaction(ctx); err != nil {
				return err
			}
			m.latency.Record(time.Since(begin))
			m.records.Add(size)
			m.bytes.Add(size * int64(r.config.RecordBytes))
			r.reportProgress("measure", float64(i)/float64(count))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.report(f)
}

// Transaction sends the records of one transaction and commits it.
func (p *producer) Transaction(ctx context.Context) error {
	if err := p.kafka.BeginTransaction(); err != nil {
		return fmt.Errorf("begin a transaction: %w", err)
	}
	if err := p.Warm(ctx, int64(p.config.Transaction)); err != nil {
		return err
	}
	if err := p.kafka.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return fmt.Errorf("commit a transaction: %w", err)
	}
	return nil
}
