package broker

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// This file is what package queue needs of the broker.

// applyQueue stores the delivery state that a partition's leader has decided.
func (m *shardStateMachine) applyQueue(body []byte) error {
	partition, wake, err := delivery.Apply(body, func(key, value []byte) {
		if value == nil {
			m.batch.Delete(m.shard.id, key)
		} else {
			m.batch.Put(m.shard.id, key, value)
		}
	})
	if wake && err == nil {
		m.shard.broker.partitions.wake(partition)
	}
	return err
}

// wake ends the waits for a partition.
func (t *partitionTable) wake(id record.Partition) {
	if p := t.find(id); p != nil {
		p.mu.Lock()
		p.wakes++
		p.waiters.completeAll()
		p.mu.Unlock()
	}
}

// delaySlackMs allows for rounding and for the producer's clock, so that a delay may equal the retention.
const delaySlackMs = 1000

// checkDelay checks the header deliver-at of a batch's record with the producer's timestamp.
func (p *Partition) checkDelay(batch record.Batch, r *record.Record, timestamp int64, now time.Time) error {
	options := &p.topic.Options
	from, limit := now.UnixMilli(), options.MaxDelayMs()
	switch _, isCopy := batch.Copy(); {
	case !options.DelaysExpire && isCopy: // An import or a redrive must not lose a job that the queues would keep.
		limit = -1
	case !options.DelaysExpire:
		from += delaySlackMs
	case !options.LogAppendTime && timestamp >= 0: // The record expires by its own time.
		from = min(from, timestamp)
	}
	return delivery.CheckDelay(r, from, now.UnixMilli(), limit)
}

// scanLocal implements cleaner.Config.ScanLocal.
func (b *Broker) scanLocal(ctx context.Context, id record.Partition, from, to record.Offset, visit func(record.Offset, *record.Record) bool) error {
	p, err := b.lookupPartition(id)
	if err != nil {
		return err
	}
	end, err := p.HighWatermark()
	if err != nil {
		return err
	}
	if p.ColdTime(from) != 0 { // The records after a local one are local too.
		return errors.New("the records are in the tier")
	}
	return p.Scan(ctx, from, min(to, end), func(e *subscription.Event) bool {
		return visit(e.Offset, &record.Record{Key: e.Key, Value: e.Value, Headers: e.Headers})
	})
}

// Holds returns the queues that keep old records in the partitions that this node leads.
func (b *Broker) Holds() []cleaner.Hold { return b.cleaner.Holds() }

// Changes gets a value after the metadata has changed, and after this node has begun or ceased to
// lead a shard. It is for one receiver.
func (b *Broker) Changes() <-chan struct{} { return b.changes }

func (b *Broker) signalChange() {
	select {
	case b.changes <- struct{}{}:
	default:
	}
}

// Scan calls visit for the records of this node's replica from one offset to before another, until
// it returns false. It waits for cold records while ctx has patience.
func (p *Partition) Scan(ctx context.Context, from, to record.Offset, visit func(*subscription.Event) bool) error {
	return appliedTopic{p.state.shard.broker, p.topic}.Scan(ctx, p.number, from, to, visit)
}

// TransactionOutcome returns what this node's replica knows of the transaction that wrote a record.
func (p *Partition) TransactionOutcome(producer int64, offset record.Offset) (string, error) {
	outcome, err := appliedTopic{p.state.shard.broker, p.topic}.Outcome(p.number, producer, offset)
	return string(outcome), err
}

// Shard returns the shard that holds the partition.
func (p *Partition) Shard() CoordinatorShard { return CoordinatorShard{p.state.shard} }

// PartitionByNumber returns a partition by its cluster-wide number.
func (b *Broker) PartitionByNumber(id record.Partition) (*Partition, error) {
	return b.lookupPartition(id)
}

// Generation identifies a time in which this node leads the shard and none of its proposals has
// failed. All that was proposed in earlier generations is applied by then, or never will be. The
// error is ErrNotLeader.
func (c CoordinatorShard) Generation() (uint64, error) {
	generation, leading := c.shard.Generation()
	if !leading {
		return 0, apierr.ErrNotLeader
	}
	return generation, nil
}

// VerifyLeadership returns nil if this node still led in a generation after the call began.
func (c CoordinatorShard) VerifyLeadership(ctx context.Context, generation uint64) error {
	return c.shard.verifyLeadership(ctx, generation)
}

// Propose replicates commands, unless the generation is over. If it fails, so do all later proposals
// of the generation. done must not block; shard.propose describes its errors.
func (c CoordinatorShard) Propose(generation uint64, commands []byte, done func(error)) {
	c.shard.proposeIn(generation, commands, done)
}

// Rows implements delivery.Scanner.
func (c CoordinatorShard) Rows(prefix []byte) (iter.Seq2[[]byte, []byte], func() error) {
	return c.shard.broker.config.Index.Scan(c.shard.id, prefix)
}

// Records yields the records of a batch. The loop must not wait for the records of another batch.
func (b *Broker) Records(batch record.Batch) iter.Seq2[record.Record, error] {
	return b.decompressor.records(batch)
}

// Watch returns a channel that gets a value when this node's replica of one of the partitions has
// new records, or a queue has other records for its workers, or this node's role changes. The caller
// must call stop.
func (b *Broker) Watch(partitions []*Partition) (changed <-chan struct{}, stop func()) {
	w := newDelayedFetch(len(partitions), 1)
	shards := map[*shard]bool{}
	for _, p := range partitions {
		if s := p.state.shard; !shards[s] {
			if shards[s] = true; !w.watchLeadership(s) {
				s.group.WatchCommits()
			}
		}
		p.state.mu.Lock()
		w.watchPartition(p.state)
		p.state.mu.Unlock()
	}
	return w.signal, func() {
		for s := range shards {
			w.unwatchAll(s)
		}
	}
}
