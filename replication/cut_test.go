package replication

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
)

// A causedWrite was proposed after the one before it was acknowledged.
type causedWrite struct {
	shard           record.Shard
	index           record.Index
	proposed, acked time.Time
}

// writeInTurns lets node 1 lead shard 0 and node 2 shard 1, and writes to them alternately until stop.
func writeInTurns(c *testCluster) (stop func() []causedWrite) {
	c.pipes.SetLatency(time.Millisecond)
	c.startAll()
	for shard := range record.Shard(2) {
		eventually(c.t, "the wanted leader", time.Minute, func() error {
			leader := c.leader(shard)
			if leader.number == int32(shard)+1 {
				return nil
			}
			return fmt.Errorf("node %d leads: %w", leader.number, leader.node.Group(shard).TransferLeadershipTo(c.t.Context(), int32(shard)+1))
		})
	}
	pass(100 * time.Millisecond)
	ctx, cancel := context.WithCancel(c.t.Context())
	var writes []causedWrite
	var writer sync.WaitGroup
	writer.Go(func() {
		for shard := record.Shard(0); ctx.Err() == nil; shard = 1 - shard {
			n, w := c.nodes[int32(shard)+1], causedWrite{shard: shard, proposed: time.Now()}
			term := n.node.Group(shard).Leader().Term
			p, err := n.node.Group(shard).Propose(entry(n.pool, "text", term), term)
			if err == nil {
				w.index, err = p.Wait()
			}
			if w.acked = time.Now(); err != nil {
				c.t.Error(err)
				return
			}
			writes = append(writes, w)
		}
	})
	return func() []causedWrite {
		cancel()
		writer.Wait()
		return writes
	}
}

// The request to pause reaches one leader much later than the other, and the cut is still one instant.
func TestCutIsOneInstant(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		stop := writeInTurns(c)
		var cuts []*Cut
		for round := range 20 {
			pass(time.Duration(round) * 300 * time.Microsecond)
			late := fmt.Sprint("node", 1+round%2)
			c.pipes.Block("node3", late)
			time.AfterFunc(time.Duration(round/2)*time.Millisecond, func() { c.pipes.Unblock("node3", late) })
			cut, err := c.nodes[3].node.Cut(t.Context(), time.Second, time.Now)
			if err != nil {
				t.Error(err)
				break
			}
			cuts = append(cuts, cut)
		}
		writes := stop()
		for _, cut := range cuts {
			has := func(w causedWrite) bool { return w.index <= cut.Indexes[w.shard] }
			end := slices.IndexFunc(writes, func(w causedWrite) bool { return !has(w) })
			switch {
			case end < 1:
				t.Errorf("cut %v has all of the %d writes, or none", cut.Indexes, len(writes))
			case slices.ContainsFunc(writes[end:], has):
				t.Errorf("cut %v lacks %+v, and has a write that followed from it", cut.Indexes, writes[end])
			case writes[end].acked.Before(cut.Time) || writes[end-1].proposed.After(cut.Time):
				t.Errorf("the cut at %v ends between %+v and %+v", cut.Time, writes[end-1], writes[end])
			}
		}
	})
}

// The node that takes a cut is cut off when the leaders have paused. They resume by themselves.
func TestAbandonedCutEnds(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const limit = 20 * time.Millisecond
		c := newCluster(t, 3, nil)
		stop := writeInTurns(c)
		cut, err := c.nodes[3].node.Cut(t.Context(), limit, func() time.Time {
			c.isolate(3, true)
			return time.Now()
		})
		if err == nil {
			t.Errorf("cut %+v", cut)
		}
		pass(time.Second)
		c.isolate(3, false)
		var longest time.Duration
		for _, w := range stop() {
			longest = max(longest, w.acked.Sub(w.proposed))
		}
		if longest < limit/2 || longest > 2*limit {
			t.Errorf("the slowest write took %v of virtual time, with a pause of %v", longest, limit)
		}
	})
}

func TestSlowLeaderPausesNoOther(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		writeInTurns(c)()
		slow, other := c.nodes[1].node.Group(0).proposeGate, c.nodes[2].node.Group(1).proposeGate
		slow <- struct{}{}
		if cut, err := c.nodes[3].node.Cut(t.Context(), 20*time.Millisecond, time.Now); err == nil {
			t.Errorf("cut %+v", cut)
		}
		time.AfterFunc(300*time.Millisecond, func() {
			if len(other) > 0 {
				t.Error("the other leader waits for the slow one")
			}
			<-slow
		})
		if _, err := c.nodes[3].node.Cut(t.Context(), time.Second, time.Now); err != nil {
			t.Error(err)
		}
	})
}

// To a node with a slow link, all other leaders are slow.
func TestSlowLeadersPauseTogether(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		writeInTurns(c)()
		gates := []chan struct{}{c.nodes[1].node.Group(0).proposeGate, c.nodes[2].node.Group(1).proposeGate}
		for late := range gates {
			gates[0] <- struct{}{}
			gates[1] <- struct{}{}
			if cut, err := c.nodes[3].node.Cut(t.Context(), 20*time.Millisecond, time.Now); err == nil {
				t.Errorf("cut %+v", cut)
			}
			time.AfterFunc(200*time.Millisecond, func() {
				<-gates[1-late]
				if len(gates[1-late]) == 0 {
					t.Error("one slow leader is asked only after the other")
				}
				<-gates[late]
			})
			if _, err := c.nodes[3].node.Cut(t.Context(), time.Second, time.Now); err != nil {
				t.Error(err)
			}
		}
	})
}
