package index

import "github.com/stela-db/stela/log/record"

// A Deferred is the value of a row that changes far more often than it is read or flushed. The
// memtable keeps a copy and encodes it only then. Commit takes that copy together with the rest of
// the batch, so a flush never sees a value that is ahead of the applied index.
type Deferred interface {
	// Append appends the encoded value to dst. Several goroutines may call it at once.
	Append(dst []byte) []byte
	// Copy returns a copy that later changes do not affect. It may overwrite previous, which is
	// nil or the row's last copy.
	Copy(previous Deferred) Deferred
}

// deferredMemory is the estimated size of a Deferred in bytes.
const deferredMemory = 160

// PutDeferred is Put for a row that changes often. The row gets the value as it is at Commit. ref
// must always be used for the same row.
func (b *Batch) PutDeferred(ref *RowRef, shard record.Shard, key []byte, value Deferred) {
	b.Put(shard, key, nil)
	c := &b.changes[len(b.changes)-1]
	c.ref, c.deferred = ref, value
}

// setDeferred sets a row to a copy of value.
func (m *memtable) setDeferred(key []byte, value Deferred, ref *RowRef) {
	row := m.row(key, ref)
	if row.deferred == nil {
		m.bytes += deferredMemory
	}
	row.deferred, row.deleted = value.Copy(row.deferred), false
}

// appendValue appends the row's encoded value to dst.
func (r *memtableRow) appendValue(dst []byte) []byte {
	if r.deferred != nil {
		return r.deferred.Append(dst)
	}
	return append(dst, r.value...)
}
