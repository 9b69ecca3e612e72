package framework

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/stela-db/stela/services/state"
)

// maxOrderBytes is how much of a string decides a row's place, so that a cursor fits into a URL.
const maxOrderBytes = 1024

var (
	indexEntries = state.NewTable[struct{}]("index") // by index, list, sortable order and row
	// indexPlaces finds a row's entry, by index and row. Calling the index's function on the old row
	// would leave the entry behind if JSON has changed the row, as it does with invalid UTF-8.
	indexPlaces = state.NewTable[indexPlace]("index.place")
)

type indexPlace struct{ List, Order []byte }

// Sortable are the types by which an Index can sort.
type Sortable interface{ cmp.Ordered | time.Time }

type index[S any] struct {
	name  string
	place func(S) (list, order string)
	bound func(text string) (order string, err error)
}

// Index declares sorted lists of rows, such as one list of accounts for each owner. place returns
// the list that a row is in, or "" for none, and the value to sort by. Rows with equal values are
// sorted by their ids. ReadModel.List reads a list, and Main serves it:
//
//	GET /MODEL/NAME/{list}?limit=100&after=CURSOR&order=desc&from=VALUE&to=VALUE
func Index[S any, K Sortable](m *ReadModel[S], name string, place func(s S) (list string, order K)) {
	checkName("index", name, slices.Contains(m.indexNames(), name))
	m.shape = append(m.shape, "index "+name+" "+describeType(reflect.TypeFor[K]()))
	m.indexes = append(m.indexes, index[S]{name: name, bound: parseBound[K], place: func(s S) (string, string) {
		list, order := place(s)
		return list, sortable(order)
	}})
}

func (m *ReadModel[S]) indexNames() (names []string) {
	for _, x := range m.indexes {
		names = append(names, x.name)
	}
	return names
}

func (x index[S]) update(tx *state.Tx, id string, row *Row[S]) {
	var list, order string
	if !row.deleted {
		list, order = x.place(row.State)
	}
	if old, listed := indexPlaces.Get(tx, x.name, id); listed {
		if string(old.List) == list && string(old.Order) == order {
			return
		}
		indexEntries.Delete(tx, x.name, string(old.List), string(old.Order), id)
		indexPlaces.Delete(tx, x.name, id)
	}
	if list != "" {
		indexEntries.Put(tx, struct{}{}, x.name, list, order, id)
		indexPlaces.Put(tx, indexPlace{[]byte(list), []byte(order)}, x.name, id)
	}
}

// sortable returns a text whose bytes sort as the values do.
func sortable[K Sortable](order K) string {
	const sign = 1 << 63
	if at, ok := any(order).(time.Time); ok {
		return sortable(at.Unix()) + fmt.Sprintf("%08x", at.Nanosecond())
	}
	switch v := reflect.ValueOf(order); {
	case v.CanInt():
		return sortableUint(uint64(v.Int()) ^ sign)
	case v.CanUint():
		return sortableUint(v.Uint())
	case v.CanFloat() && v.Float() < 0:
		return sortableUint(^math.Float64bits(v.Float()))
	case v.CanFloat():
		return sortableUint(math.Float64bits(v.Float()) | sign)
	default:
		return v.String()[:min(v.Len(), maxOrderBytes)]
	}
}

func sortableUint(n uint64) string { return fmt.Sprintf("%016x", n) }

func parseBound[K Sortable](text string) (string, error) {
	if reflect.TypeFor[K]().Kind() == reflect.String {
		return sortable(text), nil
	}
	var value K
	data, wanted := text, "a number of type "+reflect.TypeFor[K]().Kind().String()
	if _, ok := any(value).(time.Time); ok {
		data, wanted = strconv.Quote(text), "a time such as 2030-01-31T12:00:00Z"
	}
	if data == "null" || json.Unmarshal([]byte(data), &value) != nil {
		return "", fmt.Errorf("the bound %q is invalid: use %s", text, wanted)
	}
	return sortable(value), nil
}
