package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestErasuresUnderFaults erases streams while the cleaner moves their events, and while nodes
// restart without their index or their directory. Each node ends with exactly the events that were
// not erased.
func TestErasuresUnderFaults(t *testing.T) {
	random := rand.New(rand.NewPCG(testSeed(t), 0))
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(c *testConfig) {
			relocates(c)
			c.segment = int64(64+32*c.node) << 10
		})
		c.createBusyAndQuiet()
		var kept, erased []string
		for round := range shortOr(8, 40) {
			for i := range 3 {
				key := fmt.Sprintf("%d.%d.", round, i)
				c.appendEvents(key, key)
				kept = append(kept, key)
			}
			n := c.leader("short", 0)
			n.fill(n.partition("short", 0), random.IntN(100<<10))
			i := random.IntN(len(kept))
			key := kept[i]
			kept, erased = slices.Delete(kept, i, i+1), append(erased, key)
			c.erase(key, 1)
			fault := time.Now().Add(time.Duration(random.IntN(1500)) * time.Millisecond)
			c.eventually("the time of the fault", func() error { return errorUnless(time.Now().After(fault)) })
			n = c.nodes[1+random.Int32N(3)]
			n.crash()
			if err := n.fs.RemoveAll([]string{"nothing", "nothing", "data/index", "data"}[random.IntN(4)]); err != nil {
				t.Fatal(err)
			}
			n.start()
			c.awaitReady()
			if random.IntN(3) == 0 {
				c.awaitErased(key, "v-"+key)
			}
			if round%8 == 4 {
				relocation := time.Now().Add(time.Minute)
				c.within(2*time.Minute, "the cleaner's turn", func() error { return errorUnless(time.Now().After(relocation)) })
			}
		}
		for _, key := range erased {
			c.awaitErased(key, "v-"+key)
		}
		c.rebuild()
		for _, n := range c.nodes {
			c.moveLeadership(n)
			var got []string
			for _, r := range n.read(n.partition("es", 0), 0) {
				if _, key, ok := strings.Cut(r, "=v-"); ok {
					got = append(got, key)
				}
			}
			if !slices.Equal(got, kept) {
				t.Errorf("node %d has %v, want %v", n.id, got, kept)
			}
		}
	})
}
