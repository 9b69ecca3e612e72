package broker

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/crashdisk"
)

var kills = flag.Int("kills", 10, "how often TestKilledAnywhere ends each kind of start, anywhere; 0: before each of its steps; at most 2 with -short")

// A crashInjector stops a node before one of its disk operations. From then on the node sends nothing to the others.
type crashInjector struct {
	cluster *testCluster
	node    *testNode
	disk    *vfs.MemFS
	power   bool // a loss of power: data that was not synced is lost, or half of it

	flushes sync.WaitGroup // of the index; they must end before it is closed

	mu     sync.Mutex // guards all below
	random *rand.Rand
	left   int // steps until then
	reads  int // of the log
	image  *vfs.MemFS
}

func (c *crashInjector) step(op errorfs.Op) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.image != nil {
		return nil
	}
	if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".segment") {
		c.reads++
		if db := c.node.opened.Load(); db != nil && c.reads%30 == 0 { // as the snapshot of another shard may do at any time
			c.flushes.Go(func() { _ = db.Flush() }) // Close reports the same error
		}
	}
	if op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
		return nil
	}
	if c.left--; c.left > 0 {
		return nil
	}
	survives := 100
	if c.power {
		survives = c.random.IntN(3) * 50
	}
	// The node keeps running, so it is cut off before the image is taken. Otherwise it could
	// acknowledge entries that the image lacks.
	host := c.host()
	for id := range c.cluster.nodes {
		c.cluster.pipes.Block(host, fmt.Sprintf("n%d", id))
		c.cluster.pipes.Block(fmt.Sprintf("n%d", id), host)
	}
	c.image = c.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: survives, RNG: c.random})
	return nil
}

func (c *crashInjector) host() string { return fmt.Sprintf("n%d", c.node.id) }

// stop stops the node. Its disk operations are still counted, but its index is no longer flushed.
func (c *crashInjector) stop() {
	c.mu.Lock()
	c.node.opened.Store(nil)
	c.mu.Unlock()
	c.flushes.Wait()
	c.node.stop()
	// A blocked pipe only delays data. What the node sent after its crash must never arrive.
	c.cluster.pipes.Crash(c.host())
}

func (c *crashInjector) crashedFS() *vfs.MemFS {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.image
}

// TestKilledAnywhere kills a node, or cuts its power, before any disk operation of a start that rebuilds its index, or
// that installs a snapshot because the node was away or lost its directory. In the end the node has what the others have.
func TestKilledAnywhere(t *testing.T) {
	for _, kind := range []string{"one node without its index", "without its index", "away for long", "wiped"} {
		for _, power := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, power %v", kind, power), func(t *testing.T) {
				random := rand.New(rand.NewPCG(1, 1))
				for turn := 1; *kills == 0 || turn <= shortOr(min(2, *kills), *kills); turn++ {
					step, ended := turn, false
					if *kills > 0 {
						step = 1 + random.IntN(120)
					}
					bubble.Test(t, func(t *testing.T) { ended = testCrashAtStep(t, kind, power, step) })
					if *kills == 0 && !ended {
						break
					}
				}
			})
		}
	}
}

// testCrashAtStep reports whether the start took that many steps.
func testCrashAtStep(t *testing.T, kind string, power bool, step int) bool {
	nodes := 3
	if strings.HasPrefix(kind, "one") {
		nodes = 1
	}
	c := newTestCluster(t, nodes, small)
	c.create("t", 1)
	n := c.leader("t", 0)
	n.fill(n.partition("t", 0), 400<<10)
	time.Sleep(time.Second)
	victim := c.nodes[n.id%int32(nodes)+1]
	victim.stop()
	disk := vfs.NewCrashableMem()
	if ok, err := vfs.Clone(victim.fs, disk, "data", "data", vfs.CloneSync); err != nil || !ok {
		t.Fatal(ok, err)
	}
	lost := ""
	switch kind {
	case "wiped":
		lost = "data"
	case "away for long":
		n.fill(n.partition("t", 0), 600<<10)
	default:
		lost = "data/index"
	}
	if lost != "" {
		if err := disk.RemoveAll(lost); err != nil {
			t.Fatal(err)
		}
	}
	root, err := disk.OpenDir("")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(root.Sync(), root.Close()); err != nil {
		t.Fatal(err)
	}
	k := &crashInjector{cluster: c, node: victim, disk: disk, power: power, random: rand.New(rand.NewPCG(uint64(step), 1)), left: step}
	victim.opened.Store(nil)
	victim.fs = errorfs.Wrap(crashdisk.Disk{MemFS: disk}, errorfs.InjectorFunc(k.step))
	victim.start()
	for range 3000 {
		if k.crashedFS() != nil {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	k.stop()
	c.pipes.UnblockAll()
	image := k.crashedFS()
	if image != nil {
		victim.fs = image
	} else {
		victim.fs = disk
	}
	victim.start()
	c.awaitReady()
	victim.checkStateUnchanged()
	n = c.leader("t", 0)
	want := n.read(n.partition("t", 0), 0)
	if least := 100; len(want) < least {
		t.Fatalf("%d records are left, there were more than %d", len(want), least)
	}
	c.mustLead("t", victim)
	if got := victim.read(victim.partition("t", 0), 0); !slices.Equal(got, want) {
		t.Errorf("step %d: %d records of %d are there", step, len(got), len(want))
	}
	if at := victim.mustProduce(victim.partition("t", 0), testBatch{values: []string{"new"}}); int(at) != len(want) {
		t.Errorf("step %d: a new record has offset %d, wanted %d", step, at, len(want))
	}
	time.Sleep(2 * time.Second) // the others apply it, or fail
	return image != nil
}
