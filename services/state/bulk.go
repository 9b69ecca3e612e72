package state

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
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
	// bulkName is the table that is being written, in the database's directory.
	bulkName = "bulk.tmp"
)

// A Bulk collects the writes of many events, and hands them to Pebble as one sorted table. A row is
// then encoded and written once for all those events, and one that comes and goes is never written.
//
// Its transactions may run concurrently if they share no keys. Its methods must not run beside them,
// and nothing else may write their keys.
type Bulk struct {
	database *Database
	lanes    map[int32]*Tx
	order    []sortKey // kept for the next commit
}

// BeginBulk starts a Bulk, which ends with Discard.
func (d *Database) BeginBulk() *Bulk { return &Bulk{database: d, lanes: map[int32]*Tx{}} }

// Lane returns the transaction with a number. It is valid until the next Commit, and only the Bulk ends it.
func (b *Bulk) Lane(number int32) *Tx {
	if b.lanes[number] == nil {
		b.lanes[number] = b.database.Begin()
		b.lanes[number].lastRows = map[string][]byte{}
	}
	return b.lanes[number]
}

// IsFull reports whether it is time to commit. The rows of Table.Update have no size until they are
// encoded, so the caller says by how many bytes they may have grown.
func (b *Bulk) IsFull(grown int64) bool {
	for _, t := range b.lanes {
		grown += t.weight + int64(len(t.writes))*writeOverhead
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
		if count += len(t.writes); t.err != nil {
			return t.err
		}
	}
	all := b.database.Begin()
	defer all.Discard()
	if count < minTableKeys {
		defer b.Discard()
		all.writes = make(map[string]write, count)
		for _, t := range b.lanes {
			maps.Copy(all.writes, t.writes)
		}
		return all.Commit()
	}
	entries := make([]entry, 0, count)
	for _, t := range b.lanes {
		clear(t.lastRows)
		for key, w := range t.writes {
			value := all.encode(key, w)
			if entries = append(entries, entry{key, value}); w.row != nil {
				t.lastRows[key] = value
			}
		}
		clear(t.writes) // Growing a new map would cost as much as filling it.
	}
	if all.err != nil {
		return all.err
	}
	if err := b.ingest(entries); err != nil {
		return fmt.Errorf("write to state database %s: %w", b.database.path, err)
	}
	for _, t := range b.lanes {
		t.err = t.snapshot.release()
		t.snapshot, t.weight = b.database.acquireSnapshot(), 0
	}
	return nil
}

func (b *Bulk) ingest(entries []entry) error {
	d := b.database
	if !d.rebuilding { // The table is durable at once, so the commits before it must be too.
		if err := d.Sync(); err != nil {
			return err
		}
	}
	b.order = slices.Grow(b.order[:0], len(entries))
	var key []byte
	for i := range entries {
		key = append(key[:0], entries[i].key...)
		d.filter.Add(key)
		b.order = append(b.order, sortKey{index: i})
	}
	sortKeys(b.order, entries, 0)
	path := d.config.FS.PathJoin(d.path, bulkName)
	file, err := d.config.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	table := sstable.NewWriter(objstorageprovider.NewFileWritable(file), d.tableOptions)
	for i := 0; i < len(b.order) && err == nil; i++ {
		e := &entries[b.order[i].index]
		if key = append(key[:0], e.key...); e.value == nil {
			err = table.Delete(key)
		} else {
			err = table.Set(key, e.value)
		}
	}
	if err = cmp.Or(err, table.Close()); err == nil {
		err = d.recent.commit(nil, func() error { return d.pebble.Ingest(context.Background(), []string{path}) })
	}
	return errors.Join(err, d.retireSnapshot(), d.config.FS.RemoveAll(path))
}

// A sortKey stands for an entry, and has eight bytes of its key.
type sortKey struct {
	word  uint64
	index int
}

// sortKeys sorts keys that agree in their first bytes. It compares copies of the next eight, because
// each look at a key itself would miss the processor's cache.
func sortKeys(order []sortKey, entries []entry, agreed int) {
	const few, longest = 8, 128
	if len(order) <= few || agreed >= longest {
		slices.SortFunc(order, func(a, b sortKey) int { return strings.Compare(entries[a.index].key, entries[b.index].key) })
		return
	}
	for i := range order {
		var word [8]byte
		key := entries[order[i].index].key
		copy(word[:], key[min(agreed, len(key)):])
		order[i].word = binary.BigEndian.Uint64(word[:])
	}
	slices.SortFunc(order, func(a, b sortKey) int { return cmp.Compare(a.word, b.word) })
	for n := 1; len(order) > 1; order, n = order[n:], 1 {
		for n < len(order) && order[n].word == order[0].word {
			n++
		}
		sortKeys(order[:n], entries, agreed+8)
	}
}
