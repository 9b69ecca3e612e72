package producers

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/index"
)

// Find returns the same states as Get, also after others were used, evicted or removed.
func TestFind(t *testing.T) {
	db, err := index.Open(index.Config{FS: vfs.NewMem(), Dir: "index"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	table := NewTable(db, 1, func(*State) bool { return false })
	var last LastFound
	find := func(id int64) *State {
		t.Helper()
		found, err := table.Find(Key{Partition: 7, ID: id}, &last)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := table.Get(Key{Partition: 7, ID: id}); err != nil || got != found {
			t.Errorf("producer %d: Find returns %p, Get %p, %v", id, found, got, err)
		}
		return found
	}
	first := find(1)
	first.Push(0, Batch{Last: 9})
	if find(1) != first || find(2) == first || find(1) != first {
		t.Error("another producer's state")
	}
	table.Remove(Key{Partition: 7, ID: 1})
	if removed := find(1); removed == first || !removed.Empty() {
		t.Errorf("after Remove: %+v", removed)
	}
	for id := range int64(2 * maxCached) {
		if _, err := table.Get(Key{Partition: 8, ID: id}); err != nil {
			t.Fatal(err)
		}
	}
	if find(1); last != (LastFound{}) {
		t.Error("a partition holds a producer that the full table may evict")
	}
	table.Clear()
	find(1)
}
