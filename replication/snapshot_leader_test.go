package replication

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const copiedEntries = 30

// copiedTwice returns a group whose log has each entry twice, and a function that removes a segment of the preferred copies.
func copiedTwice(t *testing.T) (g *Group, remove func()) {
	t.Helper()
	l, err := log.Open(log.Config{FS: vfs.NewMem(), Dir: "log", Pool: frame.NewPool(1 << 20), SegmentBytes: 64 << 10, TailBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	g = &Group{log: l.Shard(1), fetchCursors: map[int32]*fetchCursor{}}
	for i := range record.Index(2 * copiedEntries) {
		if err := g.log.Backfill([]log.Entry{{Index: i%copiedEntries + 1, Term: 1, Kind: 4, Payload: make([]byte, 9000)}}); err != nil {
			t.Fatal(err)
		}
	}
	return g, func() {
		if err := l.Remove(l.Active() - 2); err != nil {
			t.Fatal(err)
		}
	}
}

// The removal of one copy of an entry must not look like retention: the entry is live, and the other copy is there.
func TestCopyIsRemoved(t *testing.T) {
	t.Run("during a transfer", func(t *testing.T) {
		g, remove := copiedTwice(t)
		for i := record.Index(1); i <= copiedEntries; i++ {
			entries, err := g.nextEntries(2, i, copiedEntries, 1)
			if err != nil || len(entries) != 1 || entries[0].Index != uint64(i) {
				t.Fatalf("entry %d was not sent: %v", i, err)
			}
			if transport.ReleaseAll(entries); i == 1 {
				remove()
			}
		}
	})
	t.Run("during a restore", func(t *testing.T) {
		g, remove := copiedTwice(t)
		visited := 0
		err := g.retainedEntries(copiedEntries)(func(Committed) error {
			if visited++; visited == 1 {
				remove()
			}
			return nil
		})
		if err != nil || visited != copiedEntries {
			t.Errorf("%d of %d entries: %v", visited, copiedEntries, err)
		}
	})
}
