package broker

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/cleaner"
)

// A pausedShard holds up the end of a compaction until resume is closed.
type pausedShard struct {
	cleaner.Shard
	resume chan struct{}
}

func (s pausedShard) SetCompacted(ctx context.Context, partition record.Partition, c cleaner.Compacted) error {
	select {
	case <-s.resume:
	case <-ctx.Done():
	}
	return s.Shard.SetCompacted(ctx, partition, c)
}

// TestCompactionBeforeRelocation: updates that arrive during a long pass are compacted where they are, not moved first.
func TestCompactionBeforeRelocation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(c *testConfig) {
			compacts(c)
			c.settings.CompactionInterval = time.Hour
		})
		c.create("t", 1, compactedTopic...)
		c.create("short", 1, "retention.ms", "5000")
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		const valueBytes = 1000
		update := func() {
			b := record.NewBuilder()
			b.Add(time.Now().UnixMilli(), []byte("key"), make([]byte, valueBytes), nil)
			if r := n.produceBuilt(t, p, b); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
		update()
		paused, config := pausedShard{p.state.shard, make(chan struct{})}, n.compactorConfig()
		config.Interval, config.Shards = time.Second, func() []cleaner.Shard { return []cleaner.Shard{paused} }
		compactor := cleaner.NewCompactor(config)
		compactor.Start()
		defer compactor.Close()
		time.Sleep(2 * time.Second)
		for range 100 {
			update()
			n.mustProduce(n.partition("short", 0), testBatch{values: []string{strings.Repeat("v", 10*valueBytes)}})
		}
		time.Sleep(time.Minute)
		close(paused.resume)
		c.compacted("t")
		if written := compactor.Stats().WrittenBytes; written > 2*valueBytes {
			t.Errorf("%d bytes were written to keep one record", written)
		}
	})
}
