package broker

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestNearlyFullDisk: before the disk is full, new records and offsets are refused, with errors after which clients try
// again, and what makes room is not.
func TestNearlyFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, small)
		c.create("t", 1)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		n.fill(p, 1<<20)
		free := func(bytes uint64) {
			n.fs.(*vfs.MemFS).TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: bytes, TotalBytes: 1 << 30, UsedBytes: 1<<30 - bytes})
			time.Sleep(time.Second)
		}
		free(100 << 10) // and the log keeps 512 KiB
		checkError(t, "produce", n.produce(p, testBatch{values: []string{"x"}}).Err, apierr.ErrStorage)
		checkError(t, "commit", commitOffset(n, "g", "t", 5), apierr.ErrCoordinatorNotAvailable)
		before := len(n.log.Segments())
		_, next := bounds(t, p)
		if _, err := n.DeleteRecords(context.Background(), p, next); err != nil {
			t.Errorf("delete records: %v", err)
		}
		time.Sleep(30 * time.Second)
		if after := len(n.log.Segments()); after >= before {
			t.Errorf("of %d segments %d are left", before, after)
		}
		free(1 << 29)
		n.mustProduce(p, testBatch{values: []string{"x"}})
		if err := commitOffset(n, "g", "t", 5); err != nil {
			t.Errorf("commit: %v", err)
		}
	})
}

// TestFullDiskAtManifest fills the disk whenever Pebble writes to its MANIFEST, which Pebble does not retry. The node
// waits for room, and then continues; one that is stopped meanwhile closes in order, and the next start has everything.
func TestFullDiskAtManifest(t *testing.T) {
	for _, way := range []string{"room comes", "stopped"} {
		t.Run(way, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 1, limited)
				c.create("t", 1)
				n := c.leader("t", 0)
				n.mustProduce(n.partition("t", 0), testBatch{values: []string{"before"}})
				n.stop()
				whole := n.fs
				var armed atomic.Bool
				var met atomic.Int64
				n.fs = errorfs.Wrap(whole, errorfs.InjectorFunc(func(op errorfs.Op) error {
					if armed.Load() && op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, "MANIFEST") {
						n.limitedDisk.Fill(0)
						met.Add(1)
					}
					return nil
				}))
				n.start()
				c.awaitReady()
				n.mustProduce(n.partition("t", 0), testBatch{values: []string{"after"}})
				armed.Store(true)
				flushed := make(chan error, 1)
				go func() { flushed <- n.index.Flush() }() // ends when there is room, or the node is stopped
				time.Sleep(time.Minute)
				if met.Load() < 2 {
					t.Fatalf("the MANIFEST was written to %d times", met.Load())
				}
				c.checkHealthy()
				if way == "stopped" {
					n.stop() // fails the test after a fatal error
					<-flushed
				}
				armed.Store(false)
				n.limitedDisk.Fill(-1)
				if way == "stopped" {
					n.fs = whole
					n.start()
				} else if err := <-flushed; err != nil {
					t.Error(err)
				}
				c.awaitReady()
				n.mustProduce(n.partition("t", 0), testBatch{values: []string{"again"}})
				if got := n.read(n.partition("t", 0), 0); len(got) != 3 {
					t.Errorf("there is %v", got)
				}
				c.checkHealthy()
			})
		})
	}
}
