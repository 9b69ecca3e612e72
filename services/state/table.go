package state

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/stela-db/stela/services/internal/fastjson"
)

// ErrRow is wrapped when a row has no JSON or does not match the table's type. It is not an error of the database.
var ErrRow = errors.New("row and type do not fit")

// A Table is a named set of rows of type V. A row's key is a list of strings. V must have only one JSON encoding:
// structs and slices, no floats.
type Table[V any] struct {
	name    string
	isPlain bool
}

// NewTable returns the table with this name, which must be unique within a service.
func NewTable[V any](name string) Table[V] { return Table[V]{name: name} }

// Plain returns a table whose rows stay decoded until the commit, so that one which comes and goes is never encoded.
// Its rows must read back from their JSON as they are, and what they point to must not change after Put or Get.
func (table Table[V]) Plain() Table[V] { return Table[V]{table.name, true} }

// Name returns the name under which a Removal sees the table.
func (table Table[V]) Name() string { return table.name }

// localPrefix sorts the local tables after all others, since no name in UTF-8 has this byte.
const localPrefix = 0xff

// NewLocalTable returns a table that Digest and Compare leave out. It is for bookkeeping that depends
// on the order in which one instance has folded the partitions.
func NewLocalTable[V any](name string) Table[V] {
	return NewTable[V](string([]byte{localPrefix}) + name)
}

// scanCompared is scanSpace without the local tables.
func (t *Tx) scanCompared(space byte) iter.Seq2[[]byte, []byte] {
	if space != spaceDomain {
		return t.scanSpace(space)
	}
	return t.scan([]byte{t.space(space)}, []byte{t.space(space), localPrefix})
}

// Get returns the row at key. A row that cannot be decoded sets t.Err.
func (table Table[V]) Get(t *Tx, key ...string) (V, bool) {
	var zero V
	if t.check != nil {
		// Without the copy, every caller's key would escape to the heap.
		if err := t.check(table.name, slices.Clone(key)); err != nil {
			t.fail(err)
			return zero, false
		}
	}
	stored := t.key(spaceDomain, table.name, key...)
	if table.isPlain {
		if row, found := t.writes.rowOf(stored).(*V); found {
			return *row, true
		}
	}
	if row := table.read(t, stored, key); row != nil {
		return *row, true
	}
	return zero, false
}

// read decodes the row that has a key in the database, and returns nil if there is none.
func (table Table[V]) read(t *Tx, stored []byte, key []string) *V {
	value, found := t.get(stored)
	if !found {
		return nil
	}
	row := new(V)
	if err := fastjson.Unmarshal(value, row); err != nil {
		t.fail(fmt.Errorf("read row %q of table %s: %w: %w", slices.Clone(key), table.name, ErrRow, err))
		return nil
	}
	return row
}

// Put writes the row at key.
func (table Table[V]) Put(t *Tx, row V, key ...string) {
	if table.isPlain {
		t.setRow(t.key(spaceDomain, table.name, key...), &row)
		return
	}
	value, err := fastjson.Marshal(&row)
	if err != nil {
		t.fail(fmt.Errorf("write row %q of table %s: %w: %w", slices.Clone(key), table.name, ErrRow, err))
		return
	}
	t.set(t.key(spaceDomain, table.name, key...), value)
}

// Update changes the row at key, which is the zero value if there is none. Unlike Get and Put, it
// decodes and encodes a row only once for all its updates in a transaction. The row must therefore
// hold nothing that its JSON leaves out, and change must neither keep it nor access it through t.
func (table Table[V]) Update(t *Tx, change func(row *V, found bool), key ...string) {
	stored := t.key(spaceDomain, table.name, key...)
	row, found := t.writes.rowOf(stored).(*V)
	if !found {
		if row = table.read(t, stored, key); row == nil {
			row = new(V)
		} else {
			found = true
		}
		t.setRow(stored, row)
	}
	change(row, found)
}

// Delete removes the row at key, if there is one.
func (table Table[V]) Delete(t *Tx, key ...string) { t.delete(t.key(spaceDomain, table.name, key...)) }

// DeleteAll removes the rows whose keys have this prefix.
func (table Table[V]) DeleteAll(t *Tx, prefix ...string) {
	start := t.domainKey(table.name, prefix...)
	for key := range t.scan(start, prefixEnd(start)) {
		t.delete(key)
	}
}

// Scan yields the rows whose keys have this prefix, in key order.
func (table Table[V]) Scan(t *Tx, prefix ...string) iter.Seq2[[]string, V] {
	start := t.domainKey(table.name, prefix...)
	return table.between(t, start, prefixEnd(start))
}

// ScanAfter yields the rows whose keys have this prefix and come after the row at prefix + after, in key order.
func (table Table[V]) ScanAfter(t *Tx, prefix, after []string) iter.Seq2[[]string, V] {
	start := t.domainKey(table.name, append(append([]string{}, prefix...), after...)...)
	return table.between(t, prefixEnd(start), prefixEnd(t.domainKey(table.name, prefix...)))
}

func (table Table[V]) between(t *Tx, start, end []byte) iter.Seq2[[]string, V] {
	return func(yield func([]string, V) bool) {
		for key, value := range t.scan(start, end) {
			parts, err := domainParts(key)
			var row V
			if err == nil {
				err = fastjson.Unmarshal(value, &row)
			}
			if err != nil {
				t.fail(fmt.Errorf("scan table %s: %w: %w", table.name, ErrRow, err))
				return
			}
			if !yield(parts, row) {
				return
			}
		}
	}
}
