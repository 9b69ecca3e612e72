package replication

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/fulldisk"
)

// Node 3 returns to more entries than its disk takes.
func TestStartOverWhenBlocked(t *testing.T) {
	const small, large = 15 << 19, 1 << 30
	for _, test := range []struct {
		name    string
		disk    int64
		prepare func(*testCluster, map[int32]*fulldisk.Disk)
		rejoins bool
	}{
		{"the others have everything", small, func(*testCluster, map[int32]*fulldisk.Disk) {}, true},
		{"another node is down", small, func(c *testCluster, _ map[int32]*fulldisk.Disk) { c.nodes[2].stop() }, false},
		{"another node is blocked too", small, func(c *testCluster, disks map[int32]*fulldisk.Disk) {
			c.nodes[2].stop()
			c.nodes[2].wipe()
			disks[2] = fulldisk.New(c.nodes[2].mem, small)
			c.nodes[2].start()
		}, false},
		{"other files fill the disk", large, func(*testCluster, map[int32]*fulldisk.Disk) {}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c, disks := newCluster(t, 3, nil), map[int32]*fulldisk.Disk{}
				for node, size := range map[int32]int64{1: large, 2: large, 3: test.disk} {
					disks[node] = fulldisk.New(c.nodes[node].mem, size)
				}
				c.wrap = func(node int32, _ vfs.FS) vfs.FS { return disks[node] }
				c.startAll()
				c.onlyVoters(1)
				n := c.nodes[3]
				n.stop()
				disks[3].Fill(small)
				c.fill(1, strings.Repeat("x", 50_000), 200, nil)
				n.start()
				pass(30 * time.Second)
				test.prepare(c, disks)
				n.node.StartOverWhenBlocked()
				if pass(30 * time.Second); !n.log.IsBlocked() || errors.Is(n.fatalError(), ErrRejoin) != test.rejoins {
					t.Errorf("blocked: %t, fatal error: %v", n.log.IsBlocked(), n.fatalError())
				}
				for _, n := range c.nodes {
					n.log.Close() // Raft waits for the blocked writes.
				}
			})
		})
	}
}
