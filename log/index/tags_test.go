package index

import (
	"crypto/sha256"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/record"
)

func numberedTag(n int) TagHash {
	sum := sha256.Sum256(order.AppendUint64(nil, uint64(n)))
	return TagHash(sum[:len(TagHash{})])
}

// taggedIndex returns an index in which the event at each offset has the tag -1, and the tag
// offset % distinct.
func taggedIndex(t testing.TB, config Config, events, distinct int) *Index {
	t.Helper()
	ix, err := Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ix.Close() })
	for offset := range events {
		b := ix.NewBatch()
		b.PutRun(1, Run{Partition: 1, First: record.Offset(offset), Last: record.Offset(offset)})
		b.PutTag(1, numberedTag(-1), record.Offset(offset))
		b.PutTag(1, numberedTag(offset%distinct), record.Offset(offset))
		if err := b.Commit(); err != nil {
			t.Fatal(err)
		}
		b.Close()
	}
	return ix
}

// The rows of one tag span blocks, tables, levels and the memtables.
func TestSeekTagsInTables(t *testing.T) {
	const events, distinct = 30_000, 7_000
	c := taggedIndex(t, Config{FS: vfs.NewMem(), Dir: "index", MemtableBytes: 256 << 10}, events, distinct).Tags(1)
	defer c.Close()
	check := func(tag, from int, backward bool, want int) {
		t.Helper()
		if want < 0 || want >= events {
			want = -1
		}
		if got, err := c.Seek(numberedTag(tag), record.Offset(from), backward); int(got) != want || err != nil {
			t.Fatalf("tag %d from %d, backward %t: got %d, %v; want %d", tag, from, backward, got, err, want)
		}
	}
	for offset := 1; offset < events; offset += 7 {
		check(-1, offset, false, offset)
		check(offset%distinct, offset+1, false, offset+distinct)
		check(distinct+offset, 0, false, -1)
		check(offset%distinct, 0, false, offset%distinct)
		check(offset%distinct, offset-1, true, offset-distinct)
		check(-1, offset, true, offset)
	}
	for offset := events - 1; offset >= 0; offset -= 2 { // These seeks follow what the cursor has read ahead.
		check(-1, offset, true, offset)
		check(5, offset, true, offset-(offset+distinct-5)%distinct)
	}
}

func BenchmarkSeekNewTag(b *testing.B) {
	const events = 1_500_000
	ix := taggedIndex(b, Config{FS: vfs.Default, Dir: b.TempDir()}, events, events)
	for tag := events; b.Loop(); tag++ {
		c := ix.Tags(1)
		if offset, err := c.Seek(numberedTag(tag), 0, false); offset >= 0 || err != nil {
			b.Fatal(offset, err)
		}
		c.Close()
	}
}
