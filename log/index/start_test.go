package index

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// withBacklog returns a disk with an index that has overlapping tables in the lowest level. It also
// returns the name of another table, which Open reads and a compaction of the backlog does not need.
func withBacklog(t *testing.T, tables int) (disk vfs.FS, readByOpen string) {
	t.Helper()
	disk = vfs.NewMem()
	db, err := pebble.Open("index", &pebble.Options{
		FS: disk, FormatMajorVersion: pebble.FormatNewest, DisableWAL: true, DisableAutomaticCompactions: true, L0StopWritesThreshold: 100,
	})
	if err != nil {
		t.Fatal(err)
	}
	key := appliedKey(1)
	err = errors.Join(db.Set(key, make([]byte, 8), pebble.NoSync), db.Compact(t.Context(), key, prefixEnd(key), false))
	files, listErr := disk.List("index")
	for i := range tables {
		err = errors.Join(err, db.Set(stateKey(1, []byte{1}), []byte{byte(i)}, pebble.NoSync), db.Flush())
	}
	if err := errors.Join(err, listErr, db.Close()); err != nil {
		t.Fatal(err)
	}
	return disk, slices.Max(slices.DeleteFunc(files, func(name string) bool { return !strings.HasSuffix(name, ".sst") }))
}

// A compaction that is due waits until Open has returned. From ten overlapping tables on, Pebble starts one anyway.
func TestNoCompactionDuringOpen(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk, slowTable := withBacklog(t, l0CompactionThreshold+1)
		slowUntil := time.Now().Add(time.Minute)
		slow := errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			switch {
			case op.Kind == errorfs.OpOpen && strings.HasSuffix(op.Path, slowTable):
				time.Sleep(time.Until(slowUntil))
			case op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && time.Now().Before(slowUntil):
				t.Errorf("a compaction wrote %s while the index was being opened", op.Path)
			}
			return nil
		}))
		ix, err := Open(Config{FS: slow, Dir: "index"})
		if err != nil {
			t.Fatal(err)
		}
		if time.Now().Before(slowUntil) {
			t.Errorf("Open did not read %s, so it left no time for a compaction", slowTable)
		}
		if err := ix.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A large backlog from before is compacted without further writes.
func TestCompactionAfterOpen(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk, _ := withBacklog(t, 40)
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
	})
}
