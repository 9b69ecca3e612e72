package state

import (
	"fmt"
	"slices"
)

const (
	// bulkBytes is the weight at which a Bulk is full.
	bulkBytes = 16 << 20
	// writeOverhead estimates the memory of a write beyond its key and its value.
	writeOverhead = 80
	// scanWeight is what a scan adds for each write, since it has to look at them all. Folds that scan
	// thus get small transactions.
	scanWeight = 4
	// minTableKeys keeps level 0 from filling up with small tables.
	minTableKeys = 8 << 10
)

// A Bulk collects the writes of many events, and hands them to Pebble as one sorted table. A row is
// then encoded and written once for all those events, and one that comes and goes is never written.
//
// Its transactions may run concurrently if they share no keys. Its methods must not run beside them,
// and nothing else may write their keys.
type Bulk struct {
	database *Database
	lanes    map[int32]*Tx
	sets     []*writeSet // that have the keys of a commit
	touched  byte        // sums up the bytes that are read only to get them into the cache
	spare    []sortKey   // for sortWords
	order    []sortKey   // kept for the next commit
}

// BeginBulk starts a Bulk, which ends with Discard.
func (d *Database) BeginBulk() *Bulk { return &Bulk{database: d, lanes: map[int32]*Tx{}} }

// Lane returns the transaction with a number. It is valid until the next Commit, and only the Bulk ends it.
func (b *Bulk) Lane(number int32) *Tx {
	if b.lanes[number] == nil {
		b.lanes[number] = b.database.Begin()
		b.lanes[number].writes, b.lanes[number].lastRows = &writeSet{}, &writeSet{}
	}
	return b.lanes[number]
}

// IsFull reports whether it is time to commit. The rows of Table.Update have no size until they are
// encoded, so the caller says by how many bytes they may have grown.
func (b *Bulk) IsFull(grown int64) bool {
	for _, t := range b.lanes {
		grown += t.weight
	}
	return grown >= fitMemory(bulkBytes)
}

// Discard drops the writes since the last Commit.
func (b *Bulk) Discard() {
	for _, t := range b.lanes {
		t.Discard()
	}
	clear(b.lanes)
}

// Commit applies the writes of all lanes atomically. After a success, the Bulk takes further writes.
func (b *Bulk) Commit() error {
	var count int
	for _, t := range b.lanes {
		if count += len(t.writes.list); t.err != nil {
			return t.err
		}
	}
	if count < minTableKeys {
		return b.commitBatch(count)
	}
	b.sets, b.order = b.sets[:0], slices.Grow(b.order[:0], count)
	for _, t := range b.lanes {
		if b.collect(t); t.err != nil {
			return t.err
		}
	}
	if err := b.ingest(); err != nil {
		return fmt.Errorf("write to state database %s: %w", b.database.path, err)
	}
	for _, t := range b.lanes {
		t.writes.reset()
		t.err = t.snapshot.release()
		t.snapshot, t.weight = b.database.acquireSnapshot(), 0
	}
	return nil
}

func (b *Bulk) commitBatch(count int) error {
	defer b.Discard()
	all, entries := b.database.Begin(), make([]entry, 0, count)
	defer all.Discard()
	for _, t := range b.lanes {
		entries = t.appendEntries(entries)
		all.fail(t.err)
	}
	return all.apply(entries)
}

// collect adds a lane's keys to the order. It encodes the rows into lastRows.
func (b *Bulk) collect(t *Tx) {
	set := uint32(len(b.sets))
	b.sets = append(b.sets, t.writes, t.lastRows)
	t.lastRows.reset()
	for i := range t.writes.list {
		switch w := &t.writes.list[i]; w.kind {
		case writesNothing:
		case writesRow:
			b.order = append(b.order, sortKey{set: set + 1, index: uint32(len(t.lastRows.list))})
			t.lastRows.setValue(t.lastRows.add(t.writes.bytesOf(w.key)), t.valueOf(w))
		default:
			b.order = append(b.order, sortKey{set: set, index: uint32(i)})
		}
	}
}
