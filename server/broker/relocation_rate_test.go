package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/meta"
)

// slowCleaner returns a cluster of one node whose cleaner has that rate, with the topics of createBusyAndQuiet.
func slowCleaner(t *testing.T, rate string, configure func(*testConfig)) (*testCluster, *testNode) {
	t.Helper()
	c := newTestCluster(t, 1, func(c *testConfig) {
		compacts(c)
		configure(c)
	})
	c.createBusyAndQuiet()
	n := c.leader("plain", 0)
	result, err := n.IncrementalAlterConfigs(t.Context(), &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{
		{Resource: meta.Resource{Type: meta.ResourceBroker}, Changes: []meta.ConfigChange{{Name: meta.KeyCleanerRate, Value: &rate}}},
	}})
	if err != nil || result.Resources[0].Err != nil {
		t.Fatal(err, result)
	}
	return c, n
}

// produceBetweenFillers produces records of 10 kB to "plain", each followed by records that expire.
func (n *testNode) produceBetweenFillers(count, filler int) {
	for range count {
		n.mustProduce(n.partition("plain", 0), testBatch{values: []string{strings.Repeat("v", 10_000)}})
		n.fill(n.partition("short", 0), filler)
	}
}

// TestRelocationRate: a moved byte is read once and written once, which counts twice, all at a quarter of the cleaner's rate. Producers
// are spared on a crowded disk too.
func TestRelocationRate(t *testing.T) {
	for name, used := range map[string]uint64{"half full": 1e11, "crowded": 9e11} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c, n := slowCleaner(t, "120000", func(c *testConfig) { c.disk = func(fs vfs.FS) vfs.FS { return usedDisk{fs, used} } })
				n.produceBetweenFillers(50, 48<<10)
				awaitMoved := func(bytes int64) time.Time {
					c.within(5*time.Minute, "moved records", func() error { return errorUnless(n.CompactionStats().WrittenBytes >= bytes) })
					return time.Now()
				}
				start := awaitMoved(10_000)
				if took := awaitMoved(210_000).Sub(start); took < 20*time.Second || took > 22*time.Second {
					t.Errorf("200 kB were moved in %v, want 10 kB a second", took)
				}
			})
		})
	}
}

// TestRelocationYields: beside a producer that writes more than half the cleaner's rate, moving takes half as long again.
func TestRelocationYields(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, n := slowCleaner(t, "120000", func(c *testConfig) { c.disk = func(fs vfs.FS) vfs.FS { return usedDisk{fs, 9e11} } })
		n.produceBetweenFillers(50, 48<<10)
		ticker := time.NewTicker(time.Second / 4)
		defer ticker.Stop()
		produceUntilMoved := func(bytes int64) time.Time {
			for deadline := time.Now().Add(5 * time.Minute); n.CompactionStats().WrittenBytes < bytes; {
				if now := <-ticker.C; now.After(deadline) {
					t.Fatalf("%d bytes were moved, want %d", n.CompactionStats().WrittenBytes, bytes)
				}
				n.fill(n.partition("short", 0), 32<<10)
			}
			return time.Now()
		}
		start := produceUntilMoved(10_000)
		if took := produceUntilMoved(210_000).Sub(start); took < 30*time.Second || took > 33*time.Second {
			t.Errorf("200 kB were moved in %v, want 10 kB in 1.5 s", took)
		}
		if got := c.leader("plain", 0).read(n.partition("plain", 0), 0); len(got) != 50 {
			t.Errorf("read %d records", len(got))
		}
	})
}

func TestRelocationWithoutLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, n := slowCleaner(t, "Infinity", func(*testConfig) {})
		n.produceBetweenFillers(50, 48<<10)
		c.awaitRemoval(1, 10)
	})
}

// A usedDisk has a tenth of its terabyte available. What is not used of the rest is reserved.
type usedDisk struct {
	vfs.FS
	used uint64
}

func (d usedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1e12, UsedBytes: d.used, AvailBytes: 1e11}, nil
}

// TestMovedRecordsSettle: beside a producer that is six times as fast as moving, records move once, and only if that makes them much
// denser. A crowded disk frees all mostly dead segments once, and again those with the first and last few copies of a round.
func TestMovedRecordsSettle(t *testing.T) {
	const records = 100
	for _, test := range []struct {
		name        string
		filler      int
		used        uint64
		least, most int64 // copies
	}{
		{name: "3 % live", filler: 320 << 10, least: 90, most: 120},
		{name: "13 % live", filler: 64 << 10, used: 1e11, most: 20},
		{name: "20 % live on a crowded disk", filler: 40 << 10, used: 9e11, least: 90, most: 300},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c, n := slowCleaner(t, "120000", func(c *testConfig) {
					c.segment, c.disk = 512<<10, func(fs vfs.FS) vfs.FS { return usedDisk{fs, test.used} }
				})
				n.produceBetweenFillers(records, test.filler)
				ticker := time.NewTicker(time.Second / 4)
				defer ticker.Stop()
				for range 4 * 10 * 60 {
					<-ticker.C
					n.fill(n.partition("short", 0), 16<<10)
				}
				moved := n.CompactionStats().WrittenBytes / 10_000
				if moved < test.least || moved > test.most {
					t.Errorf("%d copies of %d records", moved, records)
				}
				if got := c.leader("plain", 0).read(n.partition("plain", 0), 0); len(got) != records {
					t.Errorf("read %d records", len(got))
				}
			})
		})
	}
}

// TestCopiesMoveOnACrowdedDisk: segments with copies that are too dense for the estimate are freed after an hour.
func TestCopiesMoveOnACrowdedDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, n := slowCleaner(t, "65536", func(c *testConfig) {
			c.segment, c.disk = 512<<10, func(fs vfs.FS) vfs.FS { return usedDisk{fs, 9e11} }
		})
		n.produceBetweenFillers(50, 40<<10)
		ticker := time.NewTicker(time.Second)
		defer ticker.Stop()
		copiesAfter := func(d time.Duration) int64 {
			before := n.CompactionStats().WrittenBytes
			for range d / time.Second {
				<-ticker.C
				n.fill(n.partition("short", 0), 24<<10)
			}
			return (n.CompactionStats().WrittenBytes - before) / 10_000
		}
		first, resting, again := copiesAfter(40*time.Minute), copiesAfter(15*time.Minute), copiesAfter(15*time.Minute)
		if first < 45 || resting >= 50 || again < resting+25 { // a small remainder moves at any time
			t.Errorf("of 50 records, %d were copied at first, %d later in the hour, and %d after it", first, resting, again)
		}
		if got := c.leader("plain", 0).read(n.partition("plain", 0), 0); len(got) != 50 {
			t.Errorf("read %d records", len(got))
		}
	})
}

// TestCompactionDuringRelocation: compaction has its turn while one segment takes minutes to move, and the rest is moved afterwards.
func TestCompactionDuringRelocation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, n := slowCleaner(t, "65536", func(c *testConfig) { c.segment = 4 << 20 })
		c.create("t", 1, compactedTopic...)
		n.produceBetweenFillers(70, 48<<10)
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
