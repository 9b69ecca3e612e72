package broker

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// TestUnpackedRecordsAreLetGo: a queued batch must not keep in memory what it was decompressed to, which no limit counts.
func TestUnpackedRecordsAreLetGo(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("s", 1, "eventstore.enable", "true")
		n := c.leader("s", 0)
		p := n.partition("s", 0)
		const large = 16 << 20
		batch, f := n.batch(testBatch{key: []byte("k"), values: []string{strings.Repeat("x", large)}, codec: record.CodecGzip})
		defer f.Release()
		heap := func() int64 {
			var stats runtime.MemStats
			runtime.GC()
			runtime.GC() // what pools had
			runtime.ReadMemStats(&stats)
			return int64(stats.HeapAlloc)
		}
		before := heap()
		var queued []*streams.Batch
		readers := make([]record.Reader, 3)
		for i := range readers {
			found, rejected := p.validateRecords(batch, time.Now(), &readers[i])
			if rejected != nil {
				t.Fatal(rejected.Err)
			}
			queued = append(queued, found)
		}
		if grown := heap() - before; grown > large/2 {
			t.Errorf("%d batches and readers hold %d MiB", len(queued), grown>>20)
		}
		if key := string(queued[0].Key()); key != "k" {
			t.Errorf("key %q", key)
		}
		runtime.KeepAlive(readers)
		runtime.KeepAlive(queued)
	})
}
