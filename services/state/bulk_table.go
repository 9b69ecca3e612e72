package state

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// gatherKeys is the number of keys that are fetched into the processor's cache together.
	gatherKeys = 64
	// tableBufferBytes is the size of the writes to a table's file.
	tableBufferBytes = 128 << 10
	// bulkName is the table that is being written, in the database's directory.
	bulkName = "bulk.tmp"
)

func (b *Bulk) keyOf(k sortKey) []byte { return b.sets[k.set].bytesOf(b.sets[k.set].list[k.index].key) }

// ingest sorts the collected keys, and hands them to Pebble as a table.
func (b *Bulk) ingest() error {
	d := b.database
	if !d.rebuilding { // The table is durable at once, so the commits before it must be too.
		if err := d.Sync(); err != nil {
			return err
		}
	}
	b.sortKeys(b.order, 0)
	path := d.config.FS.PathJoin(d.path, bulkName)
	file, err := d.config.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	table := sstable.NewWriter(objstorageprovider.NewFileWritable(&bufferedFile{file, bufio.NewWriterSize(file, tableBufferBytes)}), d.tableOptions)
	for keys := range slices.Chunk(b.order, gatherKeys) {
		if err == nil {
			err = b.writeKeys(table, keys)
		}
	}
	if err = cmp.Or(err, table.Close()); err == nil {
		err = d.recent.commit(nil, func() error { return d.pebble.Ingest(context.Background(), []string{path}) })
	}
	return errors.Join(err, d.retireSnapshot(), d.config.FS.RemoveAll(path))
}

// A bufferedFile saves the system call that Pebble would make for each block of a table.
type bufferedFile struct {
	vfs.File
	buffer *bufio.Writer
}

func (f *bufferedFile) Write(data []byte) (int, error) { return f.buffer.Write(data) }

// Sync implements vfs.File. Pebble calls it before it closes a table.
func (f *bufferedFile) Sync() error { return errors.Join(f.buffer.Flush(), f.File.Sync()) }

// writeKeys first copies keys and values together. They are scattered over the memory, and in such short
// loops the processor waits for many of them at once.
func (b *Bulk) writeKeys(table *sstable.Writer, keys []sortKey) (err error) {
	var writes [gatherKeys]write
	for i, k := range keys {
		writes[i] = b.sets[k.set].list[k.index]
	}
	for i, k := range keys {
		key := b.sets[k.set].bytesOf(writes[i].key)
		b.touched += key[0] + key[len(key)/2] + key[len(key)-1]
	}
	for i, k := range keys {
		b.database.filter.Add(b.sets[k.set].bytesOf(writes[i].key))
	}
	for i := 0; i < len(keys) && err == nil; i++ {
		if set, w := b.sets[keys[i].set], &writes[i]; w.kind == writesTombstone {
			err = table.Delete(set.bytesOf(w.key))
		} else {
			err = table.Set(set.bytesOf(w.key), set.bytesOf(w.value))
		}
	}
	return err
}

// A sortKey stands for a write, and has eight bytes of its key.
type sortKey struct {
	word       uint64
	set, index uint32
}

// sortKeys sorts keys that agree in their first bytes. It compares copies of the next eight, because
// each look at a key itself would miss the processor's cache.
func (b *Bulk) sortKeys(order []sortKey, agreed int) {
	const few, longest = 8, 128
	if len(order) <= few || agreed >= longest {
		for _, k := range order {
			b.touched += b.keyOf(k)[0]
		}
		slices.SortFunc(order, func(x, y sortKey) int { return bytes.Compare(b.keyOf(x), b.keyOf(y)) })
		return
	}
	for i := range order {
		var word [8]byte
		key := b.keyOf(order[i])
		copy(word[:], key[min(agreed, len(key)):])
		order[i].word = binary.BigEndian.Uint64(word[:])
	}
	b.sortWords(order)
	for n := 1; len(order) > 1; order, n = order[n:], 1 {
		for n < len(order) && order[n].word == order[0].word {
			n++
		}
		b.sortKeys(order[:n], agreed+8)
	}
}

// sortWords sorts by the words. For many keys it is a radix sort, since the comparisons of random keys are unpredictable branches.
func (b *Bulk) sortWords(order []sortKey) {
	const many = 256
	if len(order) < many {
		slices.SortFunc(order, func(x, y sortKey) int { return cmp.Compare(x.word, y.word) })
		return
	}
	var differing uint64
	for _, k := range order {
		differing |= k.word ^ order[0].word
	}
	b.spare = slices.Grow(b.spare[:0], len(order))
	from, to := order, b.spare[:len(order)]
	for shift := 0; shift < 64; shift += 8 {
		if byte(differing>>shift) == 0 {
			continue
		}
		var next [257]int
		for _, k := range from {
			next[int(byte(k.word>>shift))+1]++
		}
		for i := range 256 {
			next[i+1] += next[i]
		}
		for _, k := range from {
			digit := byte(k.word >> shift)
			to[next[digit]] = k
			next[digit]++
		}
		from, to = to, from
	}
	copy(order, from)
}
