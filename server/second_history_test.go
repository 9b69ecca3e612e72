package server

import (
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/api/admin"
)

func newGrown(t *testing.T) *trio {
	c := newSingle(t)
	c.grow()
	c.also(func(config *Config) { config.Join = []string{"n1:1", "n2:1", "n3:1"} })
	return c
}

// separate makes a stopped node the only one of a new cluster, as a recovery or a restore does.
func (tr *trio) separate(node int32, restored bool) {
	tr.t.Helper()
	if _, err := Recover(RecoverConfig{Data: DefaultData, Storage: tr.disks[node], Accept: true}); err != nil {
		tr.t.Fatal(err)
	}
	if restored {
		f, err := tr.disks[node].Create(DefaultData+"/"+RestoredFile, vfs.WriteCategoryUnspecified)
		if err != nil {
			tr.t.Fatal(err)
		}
		f.Close()
	}
}

// wantNoStart checks that a node fails before it could acknowledge anything.
func wantNoStart(t *testing.T, config Config, want string) {
	t.Helper()
	s, err := New(config)
	if err == nil {
		closeNode(t, s)
	}
	wantErrorText(t, err, want)
}

var clustersByFlag = map[string]func(*testing.T) *trio{"peers": newTrioWithSpare, "join": newGrown}

// The nodes never run at the same time, so none of them can see another's cluster.
func TestOneRestorePerMachineDoesNotStart(t *testing.T) {
	eachCase(t, clustersByFlag, func(t *testing.T, cluster func(*testing.T) *trio) {
		c := cluster(t)
		c.stop()
		for _, node := range []int32{1, 2} {
			c.separate(node, true)
			for range 2 { // A supervisor tries again.
				wantNoStart(t, c.config(node), "empty directories")
			}
		}
	})
}

func TestRestoredNodeStartsWithEmptyPeers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		c.stop()
		c.separate(2, true)
		c.disks[1] = vfs.NewMem()
		c.start(1)
		c.start(2)
		c.ready()
		c.check()
	})
}

func TestOnlyTheFirstRecoveredNodeStarts(t *testing.T) {
	eachCase(t, clustersByFlag, func(t *testing.T, cluster func(*testing.T) *trio) {
		c := cluster(t)
		c.stop()
		c.separate(1, false)
		c.start(1)
		c.ready()
		for _, node := range []int32{2, 3, 2} {
			c.separate(node, false)
			wantNoStart(t, c.config(node), "another cluster")
		}
		if err := awaitFailure(c.nodes[1]); err != nil {
			t.Error(err)
		}
	})
}

func TestNewcomerWithItsOwnDataStopsNoSingleNode(t *testing.T) {
	eachCase(t, map[string]func(*trio){
		"used before": func(*trio) {},
		"recovered":   func(c *trio) { c.separate(2, false) },
		"restored":    func(c *trio) { c.separate(2, true) },
	}, func(t *testing.T, prepare func(*trio)) {
		c := newSingle(t)
		c.also(func(config *Config) { config.Join = nil })
		c.start(2)
		c.ready()
		c.stopNode(2)
		prepare(c)
		config := c.config(2)
		config.Peers = map[int32]string{1: "n1:1", 2: "n2:1"}
		wantNoStart(t, config, "empty directories")
		config.Peers, config.Join = nil, []string{"n1:1"}
		wantNoStart(t, config, "leave out --join")
		if err := awaitFailure(c.nodes[1]); err != nil {
			t.Error(err)
		}
	})
}

func TestLoneNodeStopsWhenItsOldClusterReturns(t *testing.T) {
	eachCase(t, map[string]bool{"wiped": true, "recovered": false}, func(t *testing.T, wiped bool) {
		c := newSingle(t)
		c.grow()
		if c.stop(); wiped {
			c.disks[1] = vfs.NewMem()
		} else {
			c.separate(1, false)
		}
		c.start(1)
		c.start(2)
		if !wiped { // One old node takes no writes, so it must not stop the node that the operator chose.
			if err := awaitFailure(c.nodes[1]); err != nil {
				t.Fatal(err)
			}
			if h := c.nodes[1].admin.Health(t.Context()); !strings.Contains(h.Summary, "another cluster") {
				t.Errorf("the health is %+v", h.Diagnosis)
			}
			c.start(3)
		}
		wantErrorText(t, awaitFailure(c.nodes[1]), "another cluster")
		c.stopNode(1)
		wantNoStart(t, c.config(1), "another cluster")
	})
}

func TestRestoredFounderGivesWayOnlyToSeveralNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newSingle(t)
		c.grow()
		c.stop()
		c.disks[1] = vfs.NewMem()
		c.start(1)
		c.nodes[1].replication.Discovery().NoteRestore()
		c.start(2)
		if err := awaitFailure(c.nodes[1]); err != nil {
			t.Fatal(err)
		}
		c.start(3)
		wantErrorText(t, awaitFailure(c.nodes[1]), "another cluster")
		c.stopNode(1)
	})
}

func TestCopyDoesNotDisplaceItsNode(t *testing.T) {
	type input struct {
		cluster func(*testing.T) *trio
		change  func(*Config)
		cutOff  bool // while the copy starts
	}
	eachCase(t, map[string]input{
		"join":        {newGrown, func(*Config) {}, false},
		"cut off":     {newGrown, func(*Config) {}, true},
		"same peers":  {newTrioWithSpare, func(*Config) {}, false},
		"other peers": {newTrioWithSpare, func(c *Config) { c.Peers[1] = "copy:1" }, false},
		"single node": {newSingle, func(c *Config) { c.Join = []string{"n1:1"} }, false},
	}, func(t *testing.T, in input) {
		c := in.cluster(t)
		config := c.config(1)
		config.Storage = vfs.NewMem()
		c.move(&config, "copy:1")
		in.change(&config)
		c.stopNode(1)
		clone(t, c.disks[1], config.Storage, DefaultData)
		c.start(1)
		c.ready()
		if time.Sleep(time.Second); in.cutOff {
			c.isolate("copy", 1, 2, 3)
			time.AfterFunc(3*time.Second, c.pipes.UnblockAll)
			wantExit(t, config, "is running already")
		} else {
			wantNoStart(t, config, "is running already")
		}
		for node, s := range c.nodes {
			if address := s.replication.Roster().Addresses()[1]; address != "n1:1" || len(s.failed) > 0 {
				t.Errorf("node %d has %d failures, and looks for node 1 at %s", node, len(s.failed), address)
			}
		}
	})
}

// The old nodes would form a second cluster, so the health must not call them back.
func TestHealthAfterRecoveryAsksForEmptyDirectories(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrio(t)
		defer c.stop()
		wantHealth := func(status, summary, nextStep string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			h := c.nodes[1].admin.Health(t.Context())
			if h.Status != status || !strings.HasPrefix(h.Summary, summary) || !strings.HasPrefix(h.NextStep, nextStep) {
				t.Errorf("the health is %+v, want %s, %q and %q", h.Diagnosis, status, summary, nextStep)
			}
		}
		const empty = "Start each such node with an empty directory"
		c.stop()
		c.separate(1, false)
		c.start(1)
		wantHealth(admin.Degraded, "Nodes 2 and 3 are unreachable, and the other nodes serve", empty)

		c.disks[2] = vfs.NewMem()
		c.start(2)
		wantHealth(admin.Degraded, "Node 3 is unreachable", empty)

		closeNode(t, c.nodes[2])
		wantHealth(admin.Unavailable, "Node 2 ", "Start it again")

		c.start(2)
		c.ready()
		if err := c.nodes[1].membership.Remove(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		wantHealth(admin.Healthy, "All 2 nodes", "")
	})
}
