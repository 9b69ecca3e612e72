package testcluster

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/server"
)

// Embedded starts a cluster of servers inside the test, with their disks in memory, and waits
// until it is ready. The functions adjust a node's configuration at each of its starts.
func Embedded(t testing.TB, size int, adjust ...func(*server.Config)) *Cluster {
	t.Helper()
	c := newCluster(t, size)
	c.embed(adjust)
	return c
}

func (c *Cluster) embed(adjust []func(*server.Config)) {
	c.t.Helper()
	disks := make([]vfs.FS, c.Size)
	for i := range disks {
		disks[i] = vfs.NewMem()
	}
	c.launch = func(number int) (node, error) {
		config := c.serverConfig(number, disks[number-1])
		for _, f := range adjust {
			f(&config)
		}
		s, err := server.New(config)
		return &embeddedNode{server: s, t: c.t}, err
	}
	c.StartAll()
}

func (c *Cluster) serverConfig(number int, disk vfs.FS) server.Config {
	config := server.Config{
		Node: int32(number), Data: "data", Storage: disk,
		Kafka: []server.Listener{{Bind: c.Kafka(number)}}, HTTP: c.HTTP(number),
		Logger: slog.New(slog.NewTextHandler(c.Output(number), nil)),
		Fatal:  func(err error) { c.t.Errorf("node %d failed: %v", number, err) },
		// Requests then have to find their way to several nodes.
		SpreadLeaders: true,
		// Under the race detector even writes to memory can take many seconds.
		Timing: server.Timing{DiskHang: time.Minute},
	}
	if c.Size > 1 {
		config.Peers = map[int32]string{}
		for peer := 1; peer <= c.Size; peer++ {
			config.Peers[int32(peer)] = c.Raft(peer)
		}
	}
	return config
}

// Server returns the server of a started node of an embedded cluster.
func (c *Cluster) Server(number int) *server.Server {
	return c.nodes[number-1].(*embeddedNode).server
}

type embeddedNode struct {
	server *server.Server
	t      testing.TB
}

func (n *embeddedNode) ready(context.Context) error { return n.server.Ready() }
func (n *embeddedNode) stop() error                 { return n.server.Close() }

// exited returns nil, because Config.Fatal reports the failure of an embedded server.
func (n *embeddedNode) exited() error { return nil }

func (n *embeddedNode) kill() {
	if err := n.stop(); err != nil {
		n.t.Errorf("close a node: %v", err)
	}
}
