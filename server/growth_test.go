package server

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// newSingle starts node 1 of a trio by itself, with one record. It is never told of the others, which
// join the nodes before them.
func newSingle(t *testing.T) *trio {
	t.Helper()
	c := &trio{t: t, pipes: network.NewPipes(), disks: map[int32]vfs.FS{1: vfs.NewMem(), 2: vfs.NewMem(), 3: vfs.NewMem()}, nodes: map[int32]*Server{}}
	c.change = func(config *Config) {
		config.Cluster, config.Peers = config.Peers[config.Node], nil
		for other := range config.Node - 1 {
			config.Join = append(config.Join, fmt.Sprintf("n%d:1", other+1))
		}
	}
	t.Cleanup(c.stop)
	c.start(1)
	c.ready()
	if _, err := c.nodes[1].broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	produce(t, c.nodes[1], "t", "first")
	return c
}

func (tr *trio) stopNode(id int32) {
	closeNode(tr.t, tr.nodes[id])
	delete(tr.nodes, id)
}

func (tr *trio) grow() {
	tr.start(2)
	tr.start(3)
	tr.ready()
	time.Sleep(10 * time.Second)
}

// join makes all nodes name one as the node to join.
func (tr *trio) join(address string) {
	change := tr.change
	tr.change = func(config *Config) {
		change(config)
		config.Join = []string{address}
	}
}

func TestFirstNodeDoesNotCarryOnAlone(t *testing.T) {
	for name, want := range map[string]string{"empty": "is empty: pass --join", "from before the growth": "is outdated"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c, disk := newSingle(t), vfs.NewMem()
				if name != "empty" {
					c.stopNode(1)
					clone(t, c.disks[1], disk, DefaultData)
					c.start(1)
				}
				c.grow()
				c.stopNode(1)
				c.disks[1] = disk
				if s, err := New(c.config(1)); err == nil {
					closeNode(t, s)
					t.Fatal("the node has started")
				} else if !strings.Contains(err.Error(), want) {
					t.Error(err)
				}
				c.disks[1] = vfs.NewMem()
				c.join("n2:1")
				c.start(1)
				c.ready()
				if got := values(t, c.leading(), "t"); !slices.Equal(got, []string{"0=first"}) {
					t.Errorf("the records are %v", got)
				}
			})
		})
	}
}

// The first node has founded another cluster while the others were down. They keep their data and carry on.
func TestMembersOutlastAForeignFirstNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newSingle(t)
		c.grow()
		c.stop()
		c.disks[1] = vfs.NewMem()
		c.start(1)
		foreign := c.nodes[1]
		defer closeNode(t, foreign)
		delete(c.nodes, 1)
		c.grow()
		if got := values(t, c.leading(), "t"); !slices.Equal(got, []string{"0=first"}) {
			t.Errorf("the records are %v", got)
		}
	})
}

// A node that was admitted and never got the data is no reason to give the only copy up.
func TestDeadJoinerDoesNotCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newSingle(t)
		admitNode2(t, c.nodes[1])
		time.Sleep(time.Second)
		if node := c.nodes[1].replication; len(node.Roster().Nodes()) != 2 || len(node.Roster().Voters()) != 1 {
			t.Fatalf("the nodes are %v, the voters %v", node.Roster().Nodes(), node.Roster().Voters())
		}
		c.stopNode(1)
		if err := c.disks[1].RemoveAll(DefaultData + "/raft/shard-001"); err != nil {
			t.Fatal(err)
		}
		s, err := New(c.config(1))
		if _, ok := errors.AsType[*replication.LostError](err); !ok {
			t.Errorf("the start has returned %v", err)
		}
		if err == nil {
			closeNode(t, s)
		}
	})
}

func admitNode2(t *testing.T, s *Server) {
	t.Helper()
	next := s.broker.View().Registry().Next()
	next.Put(members.Node{Node: 1, Address: "n1:1", State: members.Active})
	next.Put(members.Node{Node: 2, Address: "n2:1", State: members.Joining})
	if _, err := s.broker.Metadata().Submit(t.Context(), &meta.ReplaceRegistry{Registry: next}); err != nil {
		t.Fatal(err)
	}
}

func TestLeftoverRegistryIsForgotten(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		other := newSingle(t)
		other.grow()
		other.stop()
		c := newSingle(t)
		if err := c.disks[2].MkdirAll(DefaultData, 0o700); err != nil {
			t.Fatal(err)
		}
		clone(t, other.disks[2], c.disks[2], DefaultData+"/registry")
		c.start(2)
		c.ready()
		if got := c.nodes[1].replication.Roster().Nodes(); !slices.Equal(got, []int32{1, 2}) {
			t.Errorf("the nodes are %v", got)
		}
	})
}

func TestRecoverAfterGrowth(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newSingle(t)
		c.grow()
		c.stop()
		if _, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[2], Accept: true}); err != nil {
			t.Fatal(err)
		}
		c.disks[1], c.disks[3] = vfs.NewMem(), vfs.NewMem()
		c.join("n2:1")
		c.start(1)
		c.grow()
		if got := values(t, c.leading(), "t"); !slices.Equal(got, []string{"0=first"}) || c.nodes[3].replication.Shards() != 3 {
			t.Errorf("the records are %v, in %d shards", got, c.nodes[3].replication.Shards())
		}
	})
}

// A node that was dead when it was removed must not make the remaining one doubt its directory.
func TestRecoverRemembersRemovedNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newSingle(t)
		c.grow()
		c.stopNode(3)
		time.Sleep(10 * time.Second)
		for _, node := range []int32{3, 2} {
			if err := c.nodes[1].membership.Remove(t.Context(), node); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second)
		}
		before, _ := c.nodes[1].replication.Cluster()
		for shard := range record.Shard(c.nodes[1].replication.Shards() + 1) { // The log forgets the other nodes.
			if err := c.nodes[1].replication.Group(shard).Snapshot(); err != nil {
				t.Fatal(err)
			}
		}
		c.stop()
		if _, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[1], Accept: true}); err != nil {
			t.Fatal(err)
		}
		c.change = func(config *Config) { config.Peers = nil }
		c.start(1)
		c.ready()
		node := c.nodes[1].replication
		if after, _ := node.Cluster(); after != before || node.Roster().Registry().State(3) != members.Removed || node.Roster().Registry().Voters() != 1 {
			t.Errorf("cluster %s has become %s, with the nodes %v", before, after, node.Roster().Registry().Nodes)
		}
	})
}
