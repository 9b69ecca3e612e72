package state

import (
	"cmp"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Rows of one version are never read as those of another, also by a release without versions, and
// the checkpoints of the inputs stay.
func TestVersions(t *testing.T) {
	config, rows := Config{FS: vfs.NewMem(), Dir: "svc"}, NewTable[string]("t")
	const oldRelease = -1
	for i, step := range []struct {
		version int
		kept    bool
	}{{oldRelease, false}, {0, true}, {1, false}, {1, true}, {oldRelease, false}, {1, false}, {2, false}, {0, false}} {
		d, err := Open(config)
		if err != nil {
			t.Fatal(err)
		}
		if step.version == oldRelease {
			d.version.Store(0)
		} else if err := d.SetVersion(step.version); err != nil {
			t.Fatal(err)
		}
		tx := d.Begin()
		_, found := rows.Get(tx, "a")
		folded, parked, input := tx.FoldedAt("own", 0) > 0, tx.CountParked(ParkedEvents) > 0, tx.Inputs().Offset("in", 0)
		if found != step.kept || folded != step.kept || parked != step.kept || input != int64(i) {
			t.Errorf("step %d: row %v, checkpoint %v, parked %v, input at %d", i, found, folded, parked, input)
		}
		rows.Put(tx, "row", "a")
		tx.Park(ParkedEvents, Stream{Topic: "own", Key: "b"}, Parked{})
		tx.SetFolded("own", 0, 7)
		tx.SetInput("in", 0, int64(i+1))
		if err := cmp.Or(tx.Commit(), d.Close()); err != nil {
			t.Fatal(err)
		}
	}
}
