package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/meta"
)

// slowCleaner returns a cluster of one node whose cleaner has that rate, with the topics of createBusyAndQuiet.
func slowCleaner(t *testing.T, segmentBytes int64, rate int) (*testCluster, *testNode) {
	t.Helper()
	c := newTestCluster(t, 1, func(c *testConfig) {
		compacts(c)
		c.segment = segmentBytes
	})
	c.createBusyAndQuiet()
	n := c.leader("plain", 0)
	result, err := n.IncrementalAlterConfigs(t.Context(), &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{
		{Resource: meta.Resource{Type: meta.ResourceBroker}, Changes: []meta.ConfigChange{{Name: meta.KeyCleanerRate, Value: new(fmt.Sprint(rate))}}},
	}})
	if err != nil || result.Resources[0].Err != nil {
		t.Fatal(err, result)
	}
	return c, n
}

// produceBetweenFillers produces records of 10 kB to "plain", each followed by records that expire.
func (n *testNode) produceBetweenFillers(count int) {
	for range count {
		n.mustProduce(n.partition("plain", 0), testBatch{values: []string{strings.Repeat("v", 10_000)}})
		n.fill(n.partition("short", 0), 48<<10)
	}
}

// TestRelocationRate: a moved byte is read once and written once, which counts twice, all at a quarter of the cleaner's rate.
func TestRelocationRate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, n := slowCleaner(t, 64<<10, 120_000)
		n.produceBetweenFillers(50)
		awaitMoved := func(bytes int64) time.Time {
			c.within(5*time.Minute, "moved records", func() error { return errorUnless(n.CompactionStats().WrittenBytes >= bytes) })
			return time.Now()
		}
		start := awaitMoved(10_000)
		if took := awaitMoved(210_000).Sub(start); took < 20*time.Second || took > 22*time.Second {
			t.Errorf("200 kB were moved in %v, want 10 kB a second", took)
		}
	})
}

// TestMovedRecordsSettle: beside a fast producer, records are moved fast enough for their new segments not to be mostly dead again.
func TestMovedRecordsSettle(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const records = 200
		c, n := slowCleaner(t, 512<<10, 120_000)
		n.produceBetweenFillers(records)
		ticker := time.NewTicker(time.Second / 4)
		defer ticker.Stop()
		for range 4 * 15 * 60 {
			<-ticker.C
			n.fill(n.partition("short", 0), 16<<10)
		}
		if moved := n.CompactionStats().WrittenBytes; moved < records*10_000 || moved > 2*records*10_000 {
			t.Errorf("%d bytes were moved for %d records of 10 kB", moved, records)
		}
		if got := c.leader("plain", 0).read(n.partition("plain", 0), 0); len(got) != records {
			t.Errorf("read %d records", len(got))
		}
	})
}

// TestCompactionDuringRelocation: compaction has its turn while one segment takes minutes to move, and the rest is moved afterwards.
func TestCompactionDuringRelocation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, n := slowCleaner(t, 4<<20, 64<<10)
		c.create("t", 1, compactedTopic...)
		n.produceBetweenFillers(70)
		n.fill(n.partition("short", 0), 40<<20)
		c.within(5*time.Minute, "moved records", func() error { return errorUnless(n.CompactionStats().WrittenBytes > 0) })
		for range 2 {
			b := record.NewBuilder()
			b.Add(time.Now().UnixMilli(), []byte("key"), []byte("value"), nil)
			if r := n.produceBuilt(t, n.partition("t", 0), b); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
		c.within(75*time.Second, "compaction", func() error { return errorUnless(n.CompactionStats().RemovedRecords > 0) })
		c.awaitRemoval(1, 1)
		if got := n.read(n.partition("plain", 0), 0); len(got) != 70 {
			t.Errorf("read %d records", len(got))
		}
	})
}
