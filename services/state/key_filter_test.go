package state

import (
	"cmp"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The filter has the keys of earlier runs and those written during its load, and excludes others.
func TestKeyFilter(t *testing.T) {
	config, rows := Config{FS: vfs.NewMem(), Dir: "svc"}, NewTable[int]("t")
	const perRun = 500
	for run := range 3 {
		d, err := Open(config)
		if err != nil {
			t.Fatal(err)
		}
		tx := d.Begin()
		for i := range perRun {
			rows.Put(tx, i, strconv.Itoa(run*perRun+i))
		}
		err = tx.Commit()
		d.filter.Wait()
		passed := 0
		for i := range 4 * perRun {
			if !d.filter.Excludes(tx.domainKey("t", strconv.Itoa(i))) {
				passed++
			} else if i < (run+1)*perRun {
				t.Fatalf("run %d: row %d is excluded", run, i)
			}
		}
		if err := cmp.Or(err, d.Close()); err != nil || passed > (run+1)*perRun+10 {
			t.Fatalf("run %d: %d keys pass: %v", run, passed, err)
		}
	}
}
