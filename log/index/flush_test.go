package index_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

const flushedShards = 3

func streamKey(i int) []byte { return fmt.Appendf(nil, "%08x", uint32(i)*2654435761) }

// addStreams adds streams to one partition of each shard, which has the shard's number.
func addStreams(tb testing.TB, x *index.Index, from, to int) {
	tb.Helper()
	for shard := record.Shard(1); shard <= flushedShards; shard++ {
		batch := x.NewBatch()
		for i := from; i < to; i++ {
			batch.PutVersion(shard, index.StreamVersion{Partition: record.Partition(shard), Key: streamKey(i), Offset: record.Offset(i)})
		}
		if err := batch.Commit(); err != nil {
			tb.Fatal(err)
		}
		batch.Close()
	}
}

func TestFlushOnSeveralCores(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, cores := range []int{1, 4, 16} {
		runtime.GOMAXPROCS(cores)
		x := open(t, vfs.NewMem())
		addStreams(t, x, 0, 100)
		if err := x.Flush(); err != nil {
			t.Fatal(err)
		}
		for i := range 100 * flushedShards {
			got, err := x.Versions(record.Partition(1+i/100), streamKey(i%100), 0, 2, false)
			if err != nil || len(got) != 1 || got[0].Offset != record.Offset(i%100) {
				t.Fatalf("%d cores, stream %d: got %v, %v", cores, i, got, err)
			}
		}
	}
}

// BenchmarkFlush shows the gain from more cores with -cpu 2,6.
func BenchmarkFlush(b *testing.B) {
	const streams = 10_000
	for b.Loop() {
		b.StopTimer()
		x := open(b, vfs.NewMem())
		addStreams(b, x, 0, streams)
		b.StartTimer()
		if err := x.Flush(); err != nil {
			b.Fatal(err)
		}
	}
}
