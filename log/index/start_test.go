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
	// Open reads this row, which gets the newest table to itself.
	if err := errors.Join(db.Set(appliedKey(1), make([]byte, 8), pebble.NoSync), db.Flush(), db.Close()); err != nil {
		t.Fatal(err)
	}
	tables, err := disk.List("index")
	if err != nil {
		t.Fatal(err)
	}
	newest := slices.Max(slices.DeleteFunc(tables, func(name string) bool { return !strings.HasSuffix(name, ".sst") }))
	slowUntil := time.Now().Add(time.Minute)
	slow := errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch {
		case op.Kind == errorfs.OpOpen && strings.HasSuffix(op.Path, newest):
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
		t.Errorf("Open did not read %s, so it left no time for a compaction", newest)
	}
	time.Sleep(time.Minute)
	if tables := ix.db.Metrics().Levels[0].TablesCount; tables > l0CompactionThreshold {
		t.Errorf("%d tables of the lowest level are left", tables)
	}
	if err := ix.Close(); err != nil {
		t.Error(err)
	}
}
