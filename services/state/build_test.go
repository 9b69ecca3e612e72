package state

import (
	"bytes"
	"encoding/binary"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func openInMemory(t *testing.T) *Database {
	t.Helper()
	d, err := Open(Config{FS: vfs.NewMem(), Dir: "data"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func change(t *testing.T, d *Database, write func(tx *Tx)) {
	t.Helper()
	tx := d.Begin()
	write(tx)
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
}

func TestAdoptNoticesAReleaseThatRecordsNoBuilds(t *testing.T) {
	d := openInMemory(t)
	expect := func(build string, changed, several bool) {
		t.Helper()
		change(t, d, func(tx *Tx) {
			if got := tx.Adopt(build); got != changed || tx.HasSeveralBuilds() != several {
				t.Errorf("build %s: changed %t, several builds %t", build, got, tx.HasSeveralBuilds())
			}
		})
	}
	expect("a", false, false)
	change(t, d, func(tx *Tx) { tx.SetFolded("topic", 1, 5) })
	expect("a", false, false)
	change(t, d, func(tx *Tx) { tx.set(checkpointKey(spaceFolded, "topic", 1), binary.BigEndian.AppendUint64(nil, 6)) })
	expect("a", true, true)
	expect("a", false, true)
	if err := d.Reset(); err != nil {
		t.Fatal(err)
	}
	expect("b", false, false)
}

// The secret is the first key of a table, and a reader has made Pebble keep it beside its tombstone at the last level.
func TestPurgeLeavesNoTrace(t *testing.T) {
	const secret = "Q7XK2M9PZ4TW"
	d, rows := openInMemory(t), NewTable[int]("a")
	change(t, d, func(tx *Tx) { rows.Put(tx, 1, secret); rows.Put(tx, 1, "kept") })
	d.filter.Wait()
	d.pebble.Flush()
	reader := d.Begin()
	change(t, d, func(tx *Tx) { rows.Delete(tx, secret); tx.NoteErasure(RecordPosition{"topic", 0, 1}) })
	d.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false)
	reader.Discard()
	for _, want := range []bool{true, false} {
		if purged, err := d.Purge(t.Context(), d.RemoveCopies); purged != want || err != nil {
			t.Fatalf("purged: %t, %v", purged, err)
		}
	}
	d.pebble.TestOnlyWaitForCleaning()
	names, _ := d.config.FS.List(d.path)
	for _, name := range names {
		if file, err := d.config.FS.Open(d.config.FS.PathJoin(d.path, name)); err == nil {
			data, _ := io.ReadAll(file)
			if file.Close(); bytes.Contains(data, []byte(secret)) {
				t.Errorf("%s has the secret", name)
			}
		}
	}
}
