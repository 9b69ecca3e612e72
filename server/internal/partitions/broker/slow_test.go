package broker

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/replication"
)

// slowSyncs returns a wrapper that makes every sync of a disk take that many nanoseconds.
func slowSyncs(takes *atomic.Int64) func(vfs.FS) vfs.FS {
	return func(fs vfs.FS) vfs.FS {
		return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			switch op.Kind {
			case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo:
				time.Sleep(time.Duration(takes.Load()))
			default:
			}
			return nil
		}))
	}
}

// TestSlowDisks has every sync of three nodes take 1.5 s: topics are created, records are stored and read, and another
// leader is elected.
func TestSlowDisks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var takes atomic.Int64
		slow := slowSyncs(&takes)
		c := newTestCluster(t, 3, func(config *testConfig) {
			config.disk = slow
			config.replication = func(rc *replication.Config) { rc.FS = slow(rc.FS) }
			config.hang = 10 * time.Second
		})
		c.create("t", 1)
		takes.Store(int64(1500 * time.Millisecond))
		for i := range 5 { // leaders may change until the nodes know how slow the disks are, and clients retry
			n := c.leader("t", 0)
			t.Logf("record %d: %v", i, n.produce(n.partition("t", 0), testBatch{values: []string{"x"}}).Err)
			time.Sleep(time.Minute)
		}
		c.create("slow", 1)
		n := c.leader("slow", 0)
		n.mustProduce(n.partition("slow", 0), testBatch{values: []string{"a"}})
		n.crash()
		time.Sleep(2 * time.Minute)
		n = c.leader("slow", 0)
		p := n.partition("slow", 0)
		n.mustProduce(p, testBatch{values: []string{"b"}})
		if got := n.read(p, 0); len(got) != 2 {
			t.Errorf("read %v", got)
		}
		takes.Store(0)
	})
}
