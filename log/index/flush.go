package index

import (
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/log/record"
)

// memtables holds the committed changes that are not in Pebble yet.
type memtables struct {
	mu       sync.RWMutex // guards the other fields; not held during writes to Pebble
	flushed  *sync.Cond   // signals that flushing became nil
	active   *memtable
	flushing *memtable // being written to Pebble, or nil
	err      error     // of a failed flush; no further commits are accepted

	maxBytes int64 // the size at which a memtable is flushed to Pebble
}

func newMemtables(maxBytes int64) *memtables {
	p := &memtables{active: newMemtable(), maxBytes: maxBytes}
	p.flushed = sync.NewCond(&p.mu)
	return p
}

// commit adds a batch to the active memtable. A full memtable is flushed in the
// background; commit waits only if the one before is still being flushed.
func (ix *Index) commit(b *Batch) error {
	p := ix.memtables
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.err == nil && p.active.bytes > p.maxBytes {
		if p.flushing == nil {
			full := p.rotate()
			ix.flushes.Go(func() { _ = ix.flushMemtable(full) }) // ends by itself; commit returns the error
			break
		}
		p.flushed.Wait()
	}
	if p.err != nil {
		return p.err
	}
	b.applyTo(p.active)
	return nil
}

// rotate moves the active memtable to flushing, which must be nil. The caller holds p.mu.
func (m *memtables) rotate() *memtable {
	m.flushing, m.active = m.active, newMemtable()
	m.active.number = m.flushing.number + 1
	m.active.runs.expectLoadOf(&m.flushing.runs)
	return m.flushing
}

// flushMemtable writes the memtable that is being flushed to Pebble.
func (ix *Index) flushMemtable(l *memtable) error {
	err := ix.writeMemtable(l)
	p := ix.memtables
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushing = nil
	if err != nil && p.err == nil {
		p.err = err
	}
	p.flushed.Broadcast()
	return err
}

func (ix *Index) writeMemtable(l *memtable) error {
	rows := ix.db.NewBatch()
	defer func() { _ = rows.Close() }() // it only frees memory
	err := l.write(rows)
	if err == nil {
		err = ix.commitRows(rows)
	}
	if err != nil {
		return fmt.Errorf("commit index batch: %w", err)
	}
	return nil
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

// flushMemtables writes everything that was committed before the call to Pebble.
func (ix *Index) flushMemtables() error {
	p := ix.memtables
	p.mu.Lock()
	for p.flushing != nil {
		p.flushed.Wait()
	}
	if p.err != nil || p.active.empty() {
		defer p.mu.Unlock()
		return p.err
	}
	full := p.rotate()
	p.mu.Unlock()
	return ix.flushMemtable(full)
}

// row looks up a row. found is false if the memtables do not know it; deleted reports a deletion.
func (m *memtables) row(key []byte) (value []byte, found, deleted bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, l := range [...]*memtable{m.active, m.flushing} {
		if l == nil {
			continue
		}
		if row := l.rows[string(key)]; row != nil {
			return row.appendValue(nil), true, row.deleted
		}
	}
	return nil, false, false
}

// mayHave reports whether the memtables can have rows with a key prefix. It also returns true after a
// failed flush, so that the caller gets the error.
func (m *memtables) mayHave(prefix []byte) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.err != nil || m.active.mayHave(prefix) || m.flushing.mayHave(prefix)
}

// runs returns the partition's runs in the memtables, oldest first. Some may be in Pebble as well.
func (m *memtables) runs(partition record.Partition) [2][]Run {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var both [2][]Run
	if m.flushing != nil {
		both[0] = m.flushing.runs.of(partition)
	}
	both[1] = m.active.runs.of(partition)
	return both
}

// stream returns a stream's versions in the memtables, oldest first. Some may be in Pebble as well.
// first is the number of the first one, or -1.
func (m *memtables) stream(prefix []byte) (first int64, both [2][]memtableVersion) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	first = -1
	for i, l := range [...]*memtable{m.flushing, m.active} {
		if l == nil {
			continue
		}
		if stream := l.versions[string(prefix)]; stream != nil {
			both[i] = stream.versions
			if first < 0 {
				first = stream.first
			}
		}
	}
	return first, both
}

// commitDirect flushes the memtables and then writes a batch that bypasses them to Pebble.
func (ix *Index) commitDirect(b *Batch) error {
	if err := ix.flushMemtables(); err != nil {
		return err
	}
	rows := ix.db.NewBatch()
	defer func() { _ = rows.Close() }() // it only frees memory
	var err error
	for _, c := range b.changes {
		key, value := b.bytes[c.key:c.value], b.bytes[c.value:c.end]
		switch c.kind {
		case changeSet:
			if c.deferred != nil {
				value = c.deferred.Append(nil)
			}
			err = errors.Join(err, rows.Set(key, value, nil))
		case changeDelete:
			err = errors.Join(err, rows.Delete(key, nil))
		case changeRange:
			err = errors.Join(err, rows.DeleteRange(key, value, nil))
		}
	}
	l := newMemtable()
	b.applyRunsTo(l)
	err = errors.Join(err, l.write(rows))
	if err == nil {
		err = ix.commitRows(rows)
	}
	if err != nil {
		return fmt.Errorf("commit index batch: %w", err)
	}
	return nil
}
