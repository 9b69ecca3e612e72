package state

import (
	"bytes"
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

// KeysWith is Keys for an ascending range, and yields only the keys for which another table has a row whose JSON contains
// a text. That row's key begins with the parts after r.Prefix, followed by part. KeysWith walks both tables side by side
// and decodes no row, so it passes over a key several times as fast as a Scan with a Get.
func (table Table[V]) KeysWith[W any](t *Tx, r Range, other Table[W], part, text string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		start, end := table.bounds(t, r)
		ownPrefix, prefix := len(t.domainKey(table.name, r.Prefix...)), t.domainKey(other.name)
		rows, err := t.storedRows(bytes.Clone(prefix), prefixEnd(prefix))
		if err != nil {
			t.fail(fmt.Errorf("scan table %s: %w", other.name, err))
			return
		}
		otherPrefix, wanted := len(prefix), []byte(text)
		rows.First()
		for key := range t.scan([]byte(start), []byte(end)) {
			prefix = appendPart(append(prefix[:otherPrefix], key[ownPrefix:]...), part)
			if rows.Valid() && bytes.Compare(rows.Key(), prefix) < 0 {
				rows.SeekGE(prefix)
			}
			found := false
			for ; !found && rows.Valid() && bytes.HasPrefix(rows.Key(), prefix); rows.NextPrefix() {
				found = bytes.Contains(rows.Value(), wanted)
			}
			if !found {
				continue
			}
			var parts []string
			if parts, err = domainParts(key); err != nil || !yield(parts) {
				break
			}
		}
		if err := errors.Join(err, rows.Close()); err != nil {
			t.fail(fmt.Errorf("scan table %s: %w", other.name, err))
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

func (t *Tx) storedRows(start, end []byte) (*pebble.Iterator, error) {
	if len(t.writes.all()) > 0 {
		return nil, errors.New("a range does not include the transaction's own writes; use Scan")
	}
	return t.snapshot.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: end})
}

func (t *Tx) visitKeys(start, end []byte, descending bool, visit func([]string) bool) error {
	stored, err := t.storedRows(start, end)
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
