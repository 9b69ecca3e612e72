package replication

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A leader waits a little for a follower that lags by about as much as the log has in memory, but not for one that is down or far behind.
func TestFollowerPacer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		leader := c.leader(1)
		pacer := leader.node.Group(1).NewFollowerPacer()
		wait := func() time.Duration {
			start := time.Now()
			pacer.Wait(paceEvery)
			return time.Since(start)
		}
		write := func(kilobytes int) {
			for range kilobytes / 32 {
				c.must(1, strings.Repeat("x", 32<<10))
			}
		}
		awaitFollowers := func() {
			eventually(t, "the followers have everything", 10*time.Second, func() error {
				if lag := leader.node.Group(1).log.BytesFrom(leader.node.Group(1).FollowerProgress()[1] + 1); lag > 0 {
					return fmt.Errorf("%d bytes are missing", lag)
				}
				return nil
			})
		}
		write(1024)
		awaitFollowers()
		if took := wait(); took > 0 {
			t.Errorf("the leader waited %s before any follower lagged", took)
		}
		// The pacer counts a pause from the call in which it sees progress, so there must be some after the last call.
		write(32)
		awaitFollowers()
		var follower *testNode
		for _, n := range c.nodes {
			if n != nil && n != leader {
				follower = n
			}
		}
		c.pipes.Block(fmt.Sprintf("node%d", leader.number), fmt.Sprintf("node%d", follower.number))
		write(896)
		if took := wait(); took < maxFollowerPause || took > maxFollowerPause+5*paceStep {
			t.Errorf("the leader waited %s for a follower that stored something a moment ago", took)
		}
		time.Sleep(10 * time.Second)
		if took := wait(); took > 0 {
			t.Errorf("the leader waited %s for a follower that is down", took)
		}
		// A new pacer has not seen the pause, so it takes the follower for one that progresses, and only the lag decides.
		pacer = leader.node.Group(1).NewFollowerPacer()
		if took := wait(); took < maxFollowerPause {
			t.Errorf("a new pacer waited only %s for a follower that lags a little", took)
		}
		write(hopelessLag * 1024)
		pacer = leader.node.Group(1).NewFollowerPacer()
		if took := wait(); took > 0 {
			t.Errorf("the leader waited %s for a follower that is far behind", took)
		}
		c.pipes.Unblock(fmt.Sprintf("node%d", leader.number), fmt.Sprintf("node%d", follower.number))
		awaitFollowers()
		if took := wait(); took > 0 {
			t.Errorf("the leader waited %s for followers that have everything", took)
		}
	})
}
