// Package testcluster runs the clusters of tests. The nodes are either processes or servers inside
// the test with their disks in memory. Each node keeps its ports and its data across restarts.
//
// The connections are real ones, except in a Virtual cluster, which runs in virtual time.
package testcluster

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testoutput"
	"github.com/stela-db/stela/internal/testkit/testport"
)

// A Cluster is a set of nodes, numbered from 1, that ends with its test. A test may change the
// exported fields while nodes are stopped.
type Cluster struct {
	// Size is the number of nodes that are configured as peers. A test may lower it to start with
	// fewer nodes than the cluster has ports for.
	Size int
	// Dir holds the data directories of nodes that are processes.
	Dir string
	// Program is the stela binary that Start runs. It defaults to the one built from this tree.
	Program string
	// Flags are additional flags of 'stela serve'.
	Flags []string
	// Env is the environment of the processes. It defaults to process.Environment().
	Env []string
	// Security is used to ask processes whether they are ready.
	Security client.Security

	t       testing.TB
	address func(number, offset int) string                                      // Each node has three ports: Kafka, HTTP and Raft.
	dial    func(ctx context.Context, network, address string) (net.Conn, error) // nil for TCP
	launch  func(number int) (node, error)
	nodes   []node    // An element is nil until the node starts, and again after Stop or Kill.
	outputs []*Output // The output of a node is kept across its restarts.
}

// An Output keeps the most recent text that a node or a process has printed.
type Output = testoutput.Buffer

// A node is one run of a process or an embedded server.
type node interface {
	// ready returns nil if the node serves clients, and otherwise the reason.
	ready(ctx context.Context) error
	// exited returns an error if the node has exited.
	exited() error
	stop() error
	kill()
}

func newCluster(t testing.TB, size int) *Cluster {
	t.Helper()
	first := testport.Reserve(t, 3*size)
	return newClusterAt(t, size, func(number, offset int) string { return testport.Loopback(first + 3*(number-1) + offset) })
}

func newClusterAt(t testing.TB, size int, address func(number, offset int) string) *Cluster {
	c := &Cluster{Size: size, t: t, address: address, nodes: make([]node, size)}
	for range size {
		c.outputs = append(c.outputs, &Output{})
	}
	t.Cleanup(func() {
		for i, output := range c.outputs {
			c.Kill(i + 1)
			if t.Failed() {
				t.Logf("end of the output of node %d:\n%s", i+1, output.Tail(40))
			}
		}
	})
	return c
}

// Kafka returns a node's Kafka address.
func (c *Cluster) Kafka(number int) string { return c.address(number, 0) }

// HTTP returns a node's HTTP address.
func (c *Cluster) HTTP(number int) string { return c.address(number, 1) }

// Raft returns the address at which the other nodes reach a node.
func (c *Cluster) Raft(number int) string { return c.address(number, 2) }

// Brokers returns the Kafka addresses of all nodes.
func (c *Cluster) Brokers() []string { return c.all(c.Kafka) }

// HTTPAddresses returns the HTTP addresses of all nodes.
func (c *Cluster) HTTPAddresses() []string { return c.all(c.HTTP) }

func (c *Cluster) all(address func(int) string) []string {
	addresses := make([]string, c.Size)
	for i := range addresses {
		addresses[i] = address(i + 1)
	}
	return addresses
}

// ClientConfig returns the configuration of a Go client for this cluster.
func (c *Cluster) ClientConfig() client.Config {
	return client.Config{Brokers: c.Brokers(), HTTP: c.HTTPAddresses(), Security: c.Security, Dial: c.dial}
}

// Directory returns the data directory of a node that is a process.
func (c *Cluster) Directory(number int) string {
	return filepath.Join(c.Dir, fmt.Sprint("node", number))
}

// Output returns what a node has logged in all its runs.
func (c *Cluster) Output(number int) *Output { return c.outputs[number-1] }

// Start starts a node without waiting until it is ready.
func (c *Cluster) Start(number int) {
	c.t.Helper()
	n, err := c.launch(number)
	if err != nil {
		c.t.Fatalf("start node %d: %v", number, err)
	}
	c.nodes[number-1] = n
}

// StartAll starts the nodes that are not running and waits until all nodes are ready.
func (c *Cluster) StartAll() {
	c.t.Helper()
	for i, n := range c.nodes[:c.Size] {
		if n == nil || n.exited() != nil {
			c.Start(i + 1)
		}
	}
	c.AwaitReady()
}

// Stop shuts a node down, and fails the test unless the shutdown is clean. It does nothing if the
// node is already stopped.
func (c *Cluster) Stop(number int) {
	c.t.Helper()
	if n := c.remove(number); n != nil {
		if err := n.stop(); err != nil {
			c.t.Fatalf("stop node %d: %v", number, err)
		}
	}
}

// StopAll stops all nodes, one at a time.
func (c *Cluster) StopAll() {
	c.t.Helper()
	for i := range c.nodes {
		c.Stop(i + 1)
	}
}

// Kill kills a process with SIGKILL, or closes an embedded server. Different nodes may be killed
// concurrently.
func (c *Cluster) Kill(number int) {
	if n := c.remove(number); n != nil {
		n.kill()
	}
}

func (c *Cluster) remove(number int) node {
	n := c.nodes[number-1]
	c.nodes[number-1] = nil
	return n
}

// AwaitReady waits until every started node is ready.
func (c *Cluster) AwaitReady() {
	c.t.Helper()
	for i, n := range c.nodes {
		if n != nil {
			c.Eventually(fmt.Sprintf("node %d is ready", i+1), n.ready)
		}
	}
}

// CheckRunning fails the test if a node has exited without being stopped or killed.
func (c *Cluster) CheckRunning() {
	c.t.Helper()
	for i, n := range c.nodes {
		if n == nil {
			continue
		}
		if err := n.exited(); err != nil {
			c.t.Fatalf("node %d: %v", i+1, err)
		}
	}
}

// Eventually is like the function Eventually, but fails at once if a node exits.
func (c *Cluster) Eventually(what string, check func(context.Context) error) {
	c.t.Helper()
	Eventually(c.t, what, func(ctx context.Context) error {
		c.CheckRunning()
		return check(ctx)
	})
}
