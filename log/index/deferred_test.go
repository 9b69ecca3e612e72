package index_test

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// A countedValue counts how often it and its copies are encoded.
type countedValue struct {
	text      string
	encodings *int
}

func (v *countedValue) Append(dst []byte) []byte {
	*v.encodings++
	return append(dst, v.text...)
}

func (v *countedValue) Copy(index.Deferred) index.Deferred { return &countedValue{v.text, v.encodings} }

// A deferred row is encoded once per flush, and matches the applied index after a crash and in an
// export, even if the state machine has already changed the value for its next batch.
func TestDeferredRowMatchesApplied(t *testing.T) {
	fs := vfs.NewCrashableMem()
	x := open(t, fs)
	key, value := []byte("producer"), &countedValue{encodings: new(int)}
	var ref index.RowRef
	apply := func(entry int, more func(*index.Batch)) {
		value.text = strconv.Itoa(entry)
		commit(t, x, func(b *index.Batch) {
			b.PutDeferred(&ref, 1, key, value)
			b.SetApplied(1, record.Index(entry))
			more(b)
		})
		value.text = "not committed"
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	want := func(x *index.Index, entry int) {
		t.Helper()
		applied, err := x.Applied(1)
		must(err)
		got := ""
		rows, scanError := x.Scan(1, key[:1])
		for _, row := range rows {
			got += string(row)
		}
		must(scanError())
		if int(applied) != entry || got != strconv.Itoa(entry) {
			t.Errorf("row %q at entry %d, want %d", got, applied, entry)
		}
	}
	for entry := 1; entry <= 100; entry++ {
		apply(entry, func(*index.Batch) {})
		rows, scanError := x.Scan(1, []byte("other"))
		for key := range rows {
			t.Errorf("unexpected row %q", key)
		}
		must(scanError())
	}
	must(x.Flush())
	if *value.encodings != 1 {
		t.Errorf("%d encodings for one flush", *value.encodings)
	}
	apply(101, func(*index.Batch) {})
	want(open(t, fs.CrashClone(vfs.CrashCloneCfg{})), 100)

	snapshot, err := x.Snapshot()
	must(err)
	apply(102, func(*index.Batch) {})
	want(x, 102)
	var export bytes.Buffer
	must(snapshot.Export(1, &export))
	must(snapshot.Close())
	imported := open(t, vfs.NewMem())
	must(imported.Import(1, &export))
	want(imported, 101)

	apply(103, func(b *index.Batch) { b.DropPartition(1, 7) }) // This batch bypasses the memtable.
	want(x, 103)
}
