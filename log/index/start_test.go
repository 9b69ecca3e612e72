package index

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// No compaction runs before Open has returned, and a backlog from before is compacted afterwards without further writes.
func TestCompactionAfterOpen(t *testing.T) { bubble.Test(t, testCompactionAfterOpen) }

func testCompactionAfterOpen(t *testing.T) {
	disk := vfs.NewMem()
	db, err := pebble.Open("index", &pebble.Options{
		FS: disk, FormatMajorVersion: pebble.FormatNewest, DisableWAL: true, DisableAutomaticCompactions: true, L0StopWritesThreshold: 100,
	})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 40 {
		if err := db.Set(stateKey(1, []byte{1}), []byte{byte(i)}, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		if err := db.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	ix, err := Open(Config{FS: disk, Dir: "index"})
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Minute)
	if tables := ix.db.Metrics().Levels[0].TablesCount; tables > l0CompactionThreshold {
		t.Errorf("%d tables of the lowest level are left", tables)
	}
	if err := ix.Close(); err != nil {
		t.Error(err)
	}
}
