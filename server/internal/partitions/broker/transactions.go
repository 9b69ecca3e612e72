package broker

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// partitionTransactions is what a partition knows of transactions. It never changes: the state machine replaces it. Partitions without
// transactions have none.
type partitionTransactions struct {
	open    []openTransaction // by their first offsets
	aborted abortedTransactions
}

// An openTransaction has neither been committed nor aborted.
type openTransaction struct {
	producer int64
	first    record.Offset
}

// An AbortedTransaction is one whose records consumers leave out.
type AbortedTransaction = layout.AbortedTransaction

// abortedTransactions are those of a partition, by their last offsets. They are stored in chunks, rows of the index, of which only the newest is
// in memory: there may be millions.
type abortedTransactions struct {
	first  uint32               // the number of the first chunk in full
	full   []record.Offset      // the last offset in each of them
	newest []AbortedTransaction // of the chunk after them
}

// chunkSize is how many aborted transactions a chunk has.
const chunkSize = 64

// stableOffset returns the offset up to which consumers read that want committed records only.
func (p *partitionState) stableOffset() record.Offset {
	if t := p.transactions; t != nil && len(t.open) > 0 {
		return min(max(t.open[0].first, p.row.LogStart), p.highWatermark)
	}
	return p.highWatermark
}

// knownTransactions returns what a loaded partition knows of transactions, or nil.
func (p *partitionState) knownTransactions() *partitionTransactions {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.transactions
}

// openAt returns the first offset of a producer's open transaction. t may be nil.
func (t *partitionTransactions) openAt(producer int64) (first record.Offset, open bool) {
	if t != nil {
		for _, o := range t.open {
			if o.producer == producer {
				return o.first, true
			}
		}
	}
	return -1, false
}

// OpenTransaction returns the first offset of a producer's open transaction, as this node knows it.
// The partition must have been loaded, for example by HighWatermark.
func (p *Partition) OpenTransaction(producer int64) (first record.Offset, open bool) {
	return p.state.knownTransactions().openAt(producer)
}

// applyTransaction applies the beginning or the end of a transaction in a partition.
func (m *shardStateMachine) applyTransaction(e *replication.Committed, command record.Command, now int64) error {
	b, err := producers.ParseBoundary(command.Kind, command.Body)
	if err != nil {
		return err
	}
	p := m.shard.broker.partitions.get(b.Partition, m.shard)
	if _, err := m.loadPartition(p); err != nil || p.row.Dropped {
		return err
	}
	producer, err := m.producers.Get(b.Key)
	if err != nil {
		return err
	}
	if !p.row.Transactional {
		floor := p.row.TimestampFloor
		m.putRow(p, e.Index, func(row *layout.PartitionRow) { row.TimestampFloor, row.Transactional = floor, true })
	}
	next := partitionTransactions{}
	if before := p.applying.transactions; before != nil {
		next = *before
	}
	if command.Kind == kinds.CommandBeginTransaction {
		producer.Transaction = producers.Transaction{Number: b.Number, First: b.Offset, Started: now}
		next.open = append(slices.Clone(next.open), openTransaction{b.ID, b.Offset}) // the newest offset is the largest
	} else {
		ended := producer.Transaction
		producer.Transaction = producers.Transaction{}
		next.open = slices.DeleteFunc(slices.Clone(next.open), func(o openTransaction) bool { return o.producer == b.ID })
		if !b.Committed && ended.Number != 0 {
			m.addAborted(p.id, &next, AbortedTransaction{ProducerID: b.ID, First: ended.First, Last: b.Offset})
		}
	}
	producer.Fence(b.Epoch)
	producer.Time = now
	m.markProducerDirty(b.Key, producer)
	m.setTransactions(p, &next)
	return nil
}

// setTransactions replaces what a partition knows of transactions, once the batch is committed.
func (m *shardStateMachine) setTransactions(p *partitionState, t *partitionTransactions) {
	p.applying.transactions = t
	if p.applying.transactionsChanged != m.applyRound {
		p.applying.transactionsChanged = m.applyRound
		m.transactional = append(m.transactional, p)
	}
}

// addAborted adds an aborted transaction and writes its chunk.
func (m *shardStateMachine) addAborted(partition record.Partition, t *partitionTransactions, aborted AbortedTransaction) {
	aborted.Stable = aborted.Last + 1
	if len(t.open) > 0 {
		aborted.Stable = t.open[0].first
	}
	a := &t.aborted
	if len(a.newest) == chunkSize {
		a.full = append(slices.Clip(a.full), a.newest[chunkSize-1].Last)
		a.newest = nil
	}
	a.newest = append(slices.Clip(a.newest), aborted)
	value := make([]byte, 0, len(a.newest)*layout.AbortedBytes)
	for i := range a.newest {
		value = a.newest[i].Append(value)
	}
	m.batch.Put(m.shard.id, layout.AbortedKey(partition, a.first+uint32(len(a.full))), value)
}

// forgetAborted removes the chunks whose transactions all lie before an offset. The newest one stays, unless everything goes.
func (m *shardStateMachine) forgetAborted(p *partitionState, before record.Offset) {
	t := p.applying.transactions
	if t == nil {
		return
	}
	next := *t
	for len(next.aborted.full) > 0 && next.aborted.full[0] < before {
		m.batch.Delete(m.shard.id, layout.AbortedKey(p.id, next.aborted.first))
		next.aborted.first++
		next.aborted.full = next.aborted.full[1:]
	}
	if before == math.MaxInt64 && len(next.aborted.newest) > 0 {
		m.batch.Delete(m.shard.id, layout.AbortedKey(p.id, next.aborted.first))
		next.aborted.newest = nil
	}
	m.setTransactions(p, &next)
}

// readTransactions reads what the index knows of a partition's transactions.
func readTransactions(db *index.Index, shard record.Shard, partition record.Partition) (*partitionTransactions, error) {
	t := &partitionTransactions{}
	rows, scanError := db.Scan(shard, producers.AppendPartition(nil, partition))
	for key, value := range rows {
		k, ok := producers.ParseKey(key)
		state, err := producers.ParseState(value)
		if err != nil || !ok {
			return nil, fmt.Errorf("producer of partition %d: %w", partition, err)
		}
		if state.Transaction.Number != 0 {
			t.open = append(t.open, openTransaction{k.ID, state.Transaction.First})
		}
	}
	if err := scanError(); err != nil {
		return nil, err
	}
	slices.SortFunc(t.open, func(a, b openTransaction) int { return int(min(max(a.first-b.first, -1), 1)) })
	rows, scanError = db.Scan(shard, layout.AbortedPrefix(partition))
	a := &t.aborted
	for key, value := range rows {
		chunk, err := layout.ParseAborted(value)
		if err != nil {
			return nil, fmt.Errorf("partition %d: %w", partition, err)
		}
		if len(a.newest) > 0 {
			a.full = append(a.full, a.newest[len(a.newest)-1].Last)
		} else {
			a.first = binary.BigEndian.Uint32(key[len(key)-4:])
		}
		a.newest = chunk
	}
	return t, scanError()
}

// errForgotten says that aborted transactions were forgotten meanwhile, with their records. What was read before must not be used.
var errForgotten = errors.New("aborted transactions are not known any more")

// abortedBetween returns the aborted transactions with records from one offset up to another, in the order of their first offsets.
func (b *Broker) abortedBetween(p *partitionState, t *partitionTransactions, from, to record.Offset) ([]AbortedTransaction, error) {
	if t == nil {
		return nil, nil
	}
	var found []AbortedTransaction
	i, _ := slices.BinarySearch(t.aborted.full, from)
	for ; i <= len(t.aborted.full); i++ {
		chunk := t.aborted.newest
		if i < len(t.aborted.full) {
			row, ok, err := b.config.Index.Get(p.shard.id, layout.AbortedKey(p.id, t.aborted.first+uint32(i)))
			if err == nil && !ok {
				return nil, errForgotten
			}
			if err == nil {
				chunk, err = layout.ParseAborted(row)
			}
			if err != nil {
				return nil, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
			}
		}
		for _, a := range chunk {
			if a.Last >= from && a.First < to {
				found = append(found, a)
			}
			if a.Stable >= to {
				slices.SortFunc(found, compareFirst)
				return found, nil
			}
		}
	}
	slices.SortFunc(found, compareFirst)
	return found, nil
}

func compareFirst(a, b AbortedTransaction) int { return int(min(max(a.First-b.First, -1), 1)) }
