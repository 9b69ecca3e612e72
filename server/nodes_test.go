package server

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

func TestLevelRisesWhenNoNodeHoldsIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const previousLevel = meta.NewestLevel - 1
		held := previousLevel
		c := &trio{t: t, pipes: network.NewPipes(), disks: map[int32]vfs.FS{}, nodes: map[int32]*Server{}}
		c.change = func(config *Config) { config.HoldFeatureLevel = held }
		t.Cleanup(c.stop)
		for id := range int32(3) {
			c.disks[id+1] = vfs.NewMem()
			c.start(id + 1)
		}
		c.ready()
		time.Sleep(5 * time.Second)
		for _, step := range []struct {
			node       int32
			held, want uint32
		}{{1, 0, previousLevel}, {2, 0, previousLevel}, {3, 0, meta.NewestLevel}, {1, previousLevel, meta.NewestLevel}} {
			held = step.held
			c.stopNode(step.node)
			c.start(step.node)
			c.ready()
			time.Sleep(5 * time.Second)
			if got := c.nodes[1].broker.View().Level(); got != step.want {
				t.Fatalf("level %d after %+v", got, step)
			}
		}
	})
}

func TestLevelOfAnotherReleaseCannotBeHeld(t *testing.T) {
	for level, step := range map[uint32]string{meta.FloorLevel - 1: "restart all nodes on 0.8.0", meta.NewestLevel + 1: "for the previous release"} {
		wantErrorText(t, Config{HoldFeatureLevel: level}.Validate(), step)
	}
}

func TestElectionsPassOverADrainedNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &trio{t: t, pipes: network.NewPipes(), disks: map[int32]vfs.FS{}, nodes: map[int32]*Server{}}
		t.Cleanup(c.stop)
		for id := range int32(3) {
			c.disks[id+1] = vfs.NewMem()
			c.start(id + 1)
		}
		c.ready()
		time.Sleep(5 * time.Second)
		drained := c.nodes[1].broker.PreferredLeader(1)
		noError(t, c.nodes[1].membership.Drain(t.Context(), drained))
		time.Sleep(10 * time.Second)
		before := c.nodes[1].replication.Group(1).Leader()
		for id, node := range c.nodes {
			if err := node.broker.ElectPreferredLeader(t.Context(), 1); !errors.Is(err, apierr.ErrLeaderNotAvailable) {
				t.Errorf("an election through node %d: %v", id, err)
			}
		}
		if now := c.nodes[1].replication.Group(1).Leader(); now != before || now.Node == drained {
			t.Errorf("the leadership was %+v, and is %+v", before, now)
		}
	})
}
