package state

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// A Range selects keys of a table. From, To and After continue Prefix, and are nil if unused.
type Range struct {
	Prefix []string
	// From is the lowest key, and To is the lowest key above the range.
	From, To []string
	// After is the last key of an earlier scan in the same direction.
	After      []string
	Descending bool
}

// Keys yields the keys in a range, in order. It is for queries, and fails in a transaction that has written.
func (table Table[V]) Keys(t *Tx, r Range) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		start, end := table.bounds(t, r)
		if start >= end {
			return
		}
		if err := t.visitKeys([]byte(start), []byte(end), r.Descending, yield); err != nil {
			t.fail(fmt.Errorf("scan table %s: %w", table.name, err))
		}
	}
}

func (table Table[V]) bounds(t *Tx, r Range) (start, end string) {
	key := func(parts []string) []byte { return t.domainKey(table.name, slices.Concat(r.Prefix, parts)...) }
	start, end = string(key(r.From)), string(prefixEnd(key(nil)))
	if r.To != nil {
		end = string(key(r.To))
	}
	switch {
	case r.After == nil:
		return start, end
	case r.Descending:
		return start, min(end, string(key(r.After)))
	}
	return max(start, string(prefixEnd(key(r.After)))), end
}

func (t *Tx) visitKeys(start, end []byte, descending bool, visit func([]string) bool) error {
	if len(t.writes.all()) > 0 {
		return errors.New("a range does not include the transaction's own writes; use Scan")
	}
	stored, err := t.snapshot.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: end})
	if err != nil {
		return err
	}
	first, next := stored.First, stored.Next
	if descending {
		first, next = stored.Last, stored.Prev
	}
	for valid := first(); valid; valid = next() {
		var parts []string
		if parts, err = domainParts(stored.Key()); err != nil || !visit(parts) {
			break
		}
	}
	return errors.Join(err, stored.Close())
}
