package replication

import (
	"testing"
	"time"
)

// The entries that begin a term never reach the state machine, and an idle shard has no later ones.
func TestHasAppliedOnAnIdleCompactedShard(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(*Config) {})
		c.startAll()
		c.agree(1, c.fill(1, "before", 5, nil))
		if err := c.leader(1).node.Group(1).TransferLeadership(t.Context()); err != nil {
			t.Fatal(err)
		}
		pass(2 * time.Second)
		g := c.leader(1).node.Group(1)
		if err := g.Compact(c.leader(1).log.Active()); err != nil {
			t.Fatal(err)
		}
		if s := g.Status(); !g.HasApplied(s.Commit) || g.HasApplied(s.Commit+1) {
			t.Errorf("exactly the committed entries must count as applied: %+v", s)
		}
	})
}
