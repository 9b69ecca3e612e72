package server

import (
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/api/admin"
)

// The other nodes keep the earlier address in their --peers, also when they restart.
func TestPeersFindARenamedHost(t *testing.T) {
	eachCase(t, map[string]func(*trio, *Config){
		"another host": func(c *trio, config *Config) { c.move(config, "new:1"); config.Peers[3] = "new:1" },
		"another port": func(_ *trio, config *Config) { config.Peers[3] = "n3:2" },
		"with --join": func(c *trio, config *Config) {
			c.move(config, "new:1")
			config.Peers, config.Join = nil, []string{"n1:1"}
		},
	}, func(t *testing.T, rename func(*trio, *Config)) {
		c := newTrio(t)
		t.Cleanup(c.stop)
		time.Sleep(5 * time.Second)
		c.change = func(config *Config) {
			if config.Node == 3 {
				rename(c, config)
			}
		}
		restartAndCheckHealth(t, c, 3)
		restartAndCheckHealth(t, c, 1)
		c.change = nil
		restartAndCheckHealth(t, c, 3)
	})
}

// Each renamed node has the earlier address of the other one in its --peers.
func TestRenamedHostsFindEachOther(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrio(t)
		t.Cleanup(c.stop)
		time.Sleep(5 * time.Second)
		c.change = func(config *Config) {
			if address := map[int32]string{2: "new2:1", 3: "new3:1"}[config.Node]; address != "" {
				c.move(config, address)
				config.Peers[config.Node] = address
			}
		}
		for _, node := range []int32{3, 2, 1, 3} {
			restartAndCheckHealth(t, c, node)
		}
	})
}

func restartAndCheckHealth(t *testing.T, c *trio, node int32) {
	t.Helper()
	c.stopNode(node)
	c.start(node)
	time.Sleep(10 * time.Second)
	for id, s := range c.nodes {
		if h := s.admin.Health(t.Context()); h.Status != admin.Healthy {
			t.Fatalf("after the restart of node %d, node %d reports %+v", node, id, h.Diagnosis)
		}
	}
}

func TestPeersKeepAnAddressUnlessTheNewOneWorks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrio(t)
		t.Cleanup(c.stop)
		c.stopNode(3)
		c.also(func(config *Config) { config.Cluster, config.Peers[3] = "n3:2", "misspelled:2" })
		c.start(3)
		time.Sleep(5 * time.Second)
		if got := c.nodes[1].NodeAddress(3); got != "n3:1" {
			t.Errorf("node 1 looks for node 3 at %s", got)
		}
	})
}
