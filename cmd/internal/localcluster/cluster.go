// Package localcluster runs nodes as processes on this machine, for 'stela cluster up' and the demo,
// and asks nodes whether they are ready.
package localcluster

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
)

// The first node uses these ports unless the user names others.
const (
	DefaultKafkaPort = 9092
	DefaultHTTPPort  = 9644
	DefaultRaftPort  = 33145
)

// StopTimeout is how long a node may take to stop before it is killed.
const StopTimeout = 20 * time.Second

// A Cluster has the addresses and directories of a cluster on this machine.
type Cluster struct {
	Nodes     int
	Data      string
	Host      string
	KafkaPort int // of node 1; the other nodes use the ports after it
	HTTPPort  int
	RaftPort  int
	Security  client.Security // how to ask the nodes whether they are ready
	Extra     []string        // additional flags of serve
}

func (l Cluster) address(port, node int) string {
	return net.JoinHostPort(l.Host, strconv.Itoa(port+node-1))
}

// Kafka returns a node's Kafka address. Nodes are numbered from 1.
func (l Cluster) Kafka(node int) string { return l.address(l.KafkaPort, node) }

// HTTP returns a node's HTTP address.
func (l Cluster) HTTP(node int) string { return l.address(l.HTTPPort, node) }

// Brokers returns all Kafka addresses.
func (l Cluster) Brokers() []string {
	var all []string
	for node := 1; node <= l.Nodes; node++ {
		all = append(all, l.Kafka(node))
	}
	return all
}

// Directory returns a node's data directory.
func (l Cluster) Directory(node int) string {
	return filepath.Join(l.Data, "node-"+strconv.Itoa(node))
}

// arguments returns the command line of one node.
func (l Cluster) arguments(node int) []string {
	args := []string{
		"serve", "--node", strconv.Itoa(node), "--data", l.Directory(node),
		"--kafka", l.Kafka(node), "--http", l.HTTP(node),
	}
	if l.Nodes > 1 {
		peers := map[int32]string{}
		for peer := 1; peer <= l.Nodes; peer++ {
			peers[int32(peer)] = l.address(l.RaftPort, peer)
		}
		args = append(args, "--raft", l.address(l.RaftPort, node), "--peers", FormatPeers(peers))
	}
	return append(args, l.Extra...)
}

// Start runs this program as a node, and writes each line of its output to out after the prefix.
func (l Cluster) Start(node int, out io.Writer, prefix string) (*process.Process, error) {
	return process.Start(process.Config{Args: l.arguments(node), Output: out, Prefix: prefix})
}

// DescribeExit says how a process ended.
func DescribeExit(err error) string {
	if err == nil {
		return "exit status 0"
	}
	return err.Error()
}

// StopAll stops all nodes at the same time and waits for them.
func StopAll(nodes []*process.Process) {
	ctx, cancel := context.WithTimeout(context.Background(), StopTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, node := range nodes {
		all.Go(func() { _ = node.Stop(ctx) }) // the exit status does not matter
	}
	all.Wait()
}

// FormatPeers returns a value for --peers. Nodes are in ascending order.
func FormatPeers(peers map[int32]string) string {
	nodes := slices.Sorted(maps.Keys(peers))
	pairs := make([]string, len(nodes))
	for i, node := range nodes {
		pairs[i] = fmt.Sprintf("%d=%s", node, peers[node])
	}
	return strings.Join(pairs, ",")
}
