package index

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/log/record"
)

// memtables holds the committed changes that are not in Pebble yet. The shards share one limit and
// are flushed together, so the memory does not grow with their number.
type memtables struct {
	shards   [math.MaxUint8 + 1]shardMemtables
	maxBytes int64                 // the size at which the active memtables are flushed to Pebble
	bytes    atomic.Int64          // of the active memtables
	failure  atomic.Pointer[error] // of a flush; no further commits are accepted

	mu       sync.Mutex // guards flushing; a commit takes it only when the memtables are full
	flushed  sync.Cond  // signals that flushing became false
	flushing bool
}

func newMemtables(maxBytes int64) *memtables {
	m := &memtables{maxBytes: maxBytes}
	m.flushed.L = &m.mu
	return m
}

func (m *memtables) err() error {
	if err := m.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (m *memtables) isFull() bool { return m.bytes.Load() > m.maxBytes }

// commit adds a batch to its shard's active memtable.
func (ix *Index) commit(b *Batch) error {
	m := ix.memtables
	if m.isFull() {
		ix.makeRoom()
	}
	if err := m.err(); err != nil {
		return err
	}
	m.bytes.Add(m.shards[b.shard].apply(b))
	return nil
}

// makeRoom flushes full memtables in the background. It waits only for the flush before.
func (ix *Index) makeRoom() {
	m := ix.memtables
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.flushing && m.isFull() {
		m.flushed.Wait()
	}
	if m.isFull() && m.err() == nil {
		full := m.rotate()
		ix.flushes.Go(func() { _ = ix.flush(full) }) // ends by itself; commit returns the error
	}
}

// flushMemtables writes everything that was committed before the call to Pebble.
func (ix *Index) flushMemtables() error {
	m := ix.memtables
	m.mu.Lock()
	for m.flushing {
		m.flushed.Wait()
	}
	if err := m.err(); err != nil {
		m.mu.Unlock()
		return err
	}
	full := m.rotate()
	m.mu.Unlock()
	return ix.flush(full)
}

// rotate begins a flush and returns its memtables. The caller holds m.mu.
func (m *memtables) rotate() map[record.Shard]*memtable {
	m.flushing = true
	full := map[record.Shard]*memtable{}
	for shard := range m.shards {
		if table := m.shards[shard].rotate(); table != nil {
			full[record.Shard(shard)] = table
			m.bytes.Add(-table.bytes)
		}
	}
	return full
}

// flush writes the memtables that rotate returned to Pebble, and ends the flush.
func (ix *Index) flush(full map[record.Shard]*memtable) (err error) {
	m := ix.memtables
	if len(full) > 0 {
		err = ix.writeRows(nil, slices.Collect(maps.Values(full))...)
	}
	if err != nil {
		m.failure.CompareAndSwap(nil, &err)
	}
	for shard := range full {
		m.shards[shard].finishFlush()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.flushing = false
	m.flushed.Broadcast()
	return err
}

// commitDirect flushes the memtables and then writes a batch that bypasses them to Pebble.
func (ix *Index) commitDirect(b *Batch) error {
	if err := ix.flushMemtables(); err != nil {
		return err
	}
	table := newMemtable(memtableSeed{})
	b.applyRunsTo(table)
	return ix.writeRows(b, table)
}

// writeRows writes the changed rows of a batch, which may be nil, and then some memtables to Pebble,
// all atomically.
func (ix *Index) writeRows(b *Batch, tables ...*memtable) error {
	rows := ix.db.NewBatch()
	defer func() { _ = rows.Close() }() // it only frees memory
	var err error
	if b != nil {
		err = b.writeChanges(rows)
	}
	if err = errors.Join(err, encode(rows, tables)); err == nil {
		err = ix.commitRows(rows)
	}
	if err != nil {
		return fmt.Errorf("commit index batch: %w", err)
	}
	ix.addToStreamFilter(tables)
	return nil
}

// encode adds the rows of memtables to a batch. It sorts and encodes them on up to half of the cores,
// like the compactions.
func encode(rows *pebble.Batch, tables []*memtable) error {
	parts := make([]*pebble.Batch, max(1, min(len(tables), runtime.GOMAXPROCS(0)/2)))
	errs := make([]error, len(parts))
	var workers sync.WaitGroup
	for part := range parts {
		if parts[part] = rows; part > 0 {
			parts[part] = new(pebble.Batch)
		}
		workers.Go(func() {
			for i := part; i < len(tables) && errs[part] == nil; i += len(parts) {
				errs[part] = tables[i].write(parts[part])
			}
		})
	}
	workers.Wait()
	err := errors.Join(errs...)
	for _, part := range parts[1:] {
		err = errors.Join(err, rows.Apply(part, nil))
	}
	return err
}

func (ix *Index) commitRows(rows *pebble.Batch) error {
	ix.writer <- struct{}{}
	defer func() { <-ix.writer }()
	return rows.Commit(pebble.NoSync)
}

// startFlush has Pebble write its own memtables to disk.
func (ix *Index) startFlush() (done <-chan struct{}, err error) {
	ix.writer <- struct{}{}
	defer func() { <-ix.writer }()
	return ix.db.AsyncFlush()
}

// mayHave reports whether the memtables can have rows with a key prefix. It also returns true after a
// failed flush, so that the caller gets the error.
func (m *memtables) mayHave(prefix []byte) bool {
	kind, ok := stateKind(prefix)
	return !ok || m.err() != nil || m.shards[prefix[1]].hasStateKind(kind)
}
