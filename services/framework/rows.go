package framework

import (
	"reflect"
	"slices"
	"time"

	"github.com/stela-db/stela/services/state"
)

// Rows are a part of each stream's state that is stored by key, such as the articles of a
// warehouse. A map in the state is read and written whole for each event, while Rows cost only the
// keys that are used. They are erased with their stream.
type Rows[V any] struct{ table state.Table[V] }

// A Folder lets the fold of EventWithRows change the rows of the event's stream.
type Folder struct {
	tx     *state.Tx
	stream string
	time   time.Time
}

// Time returns the time of the event in UTC, which is Decider.Now of the decision that has appended it.
func (f Folder) Time() time.Time { return f.time }

// NewRows declares rows of type V, which is stored as JSON.
func NewRows[V, S any](c *Entity[S], name string) Rows[V] {
	checkName("rows", name, slices.Contains(c.tables, name))
	declare[V](&c.personal)
	c.tables, c.shape = append(c.tables, name), append(c.shape, "rows "+name+" "+describeType(reflect.TypeFor[V]()))
	return Rows[V]{rowsTable[V](name)}
}

func rowsTable[V any](name string) state.Table[V] { return state.NewTable[V]("rows." + name) }

// Get returns a row of the stream that is decided on, and whether it exists.
func (r Rows[V]) Get(d *Decider, key string) (V, bool) { return r.Read(d.tx, d.stream, key) }

// Read is Get for use outside a handler, as in Service.Read.
func (r Rows[V]) Read(tx *state.Tx, stream, key string) (V, bool) {
	return r.table.Get(tx, stream, key)
}

// Put replaces a row.
func (r Rows[V]) Put(f Folder, key string, row V) { r.table.Put(f.tx, row, f.stream, key) }

// Update changes a row, which starts as the zero value.
func (r Rows[V]) Update(f Folder, key string, change func(row *V)) {
	r.table.Update(f.tx, func(row *V, _ bool) { change(row) }, f.stream, key)
}

// Delete removes a row, if it exists.
func (r Rows[V]) Delete(f Folder, key string) { r.table.Delete(f.tx, f.stream, key) }
