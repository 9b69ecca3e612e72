package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/server"
)

const (
	defaultKafkaPort = 9092
	defaultHTTPPort  = 9644
	defaultRaftPort  = 33145

	// defaultClusterData differs from a single node's directory, so that both commands can be tried in
	// one place.
	defaultClusterData = "stela-cluster"

	// stopTimeout is how long a node may take to stop before it is killed.
	stopTimeout = 20 * time.Second
)

// A localCluster has the addresses and directories of a cluster on this machine.
type localCluster struct {
	Nodes     int
	Data      string
	Host      string
	KafkaPort int // of node 1; the other nodes use the ports after it
	HTTPPort  int
	RaftPort  int
	Security  client.Security // how to ask the nodes whether they are ready
	Extra     []string        // additional flags of serve

	secure, insecure bool
	certs            string // the folder of certificates, with secure
}

func (l localCluster) address(port, node int) string {
	return net.JoinHostPort(l.Host, strconv.Itoa(port+node-1))
}

func (l localCluster) kafka(node int) string { return l.address(l.KafkaPort, node) }
func (l localCluster) http(node int) string  { return l.address(l.HTTPPort, node) }

// brokers returns all Kafka addresses.
func (l localCluster) brokers() []string {
	var all []string
	for node := 1; node <= l.Nodes; node++ {
		all = append(all, l.kafka(node))
	}
	return all
}

// directory returns a node's data directory.
func (l localCluster) directory(node int) string {
	return filepath.Join(l.Data, "node-"+strconv.Itoa(node))
}

// arguments returns the command line of one node.
func (l localCluster) arguments(node int) []string {
	args := []string{
		"serve", "--node", strconv.Itoa(node), "--data", l.directory(node),
		"--kafka", l.kafka(node), "--http", l.http(node),
	}
	if l.Nodes > 1 {
		peers := map[int32]string{}
		for peer := 1; peer <= l.Nodes; peer++ {
			peers[int32(peer)] = l.address(l.RaftPort, peer)
		}
		args = append(args, "--raft", l.address(l.RaftPort, node), "--peers", formatPeers(peers))
	}
	return append(args, l.Extra...)
}

func (l localCluster) start(node int, out io.Writer, prefix string) (*process.Process, error) {
	return process.Start(process.Config{Args: l.arguments(node), Output: out, Prefix: prefix})
}

func (l *localCluster) validate() error {
	if l.Nodes < 1 || l.Nodes > server.MaxNodes {
		return command.Usagef("--nodes is %d; use 1 to %d", l.Nodes, server.MaxNodes)
	}
	for flag, port := range map[string]int{"kafka-port": l.KafkaPort, "http-port": l.HTTPPort, "raft-port": l.RaftPort} {
		if port < 1 || port+l.Nodes-1 > 65535 {
			return command.Usagef("--%s is %d; the cluster needs %d consecutive ports between 1 and 65535", flag, port, l.Nodes)
		}
	}
	return nil
}

// checkHTTPPorts keeps the readiness of another cluster from passing for that of this one. The nodes report
// all other problems with their addresses.
func (l *localCluster) checkHTTPPorts() error {
	for node := 1; node <= l.Nodes; node++ {
		if listener, err := net.Listen("tcp", l.http(node)); err == nil {
			_ = listener.Close() // It has had no connection.
		} else if errors.Is(err, syscall.EADDRINUSE) {
			return command.WithHint(fmt.Errorf("%s is in use", l.http(node)),
				"stop the other cluster, or choose other ports with --kafka-port, --http-port and --raft-port")
		}
	}
	return nil
}

// holdsLocalCluster reports whether 'cluster up' has started nodes below a directory.
func holdsLocalCluster(data string) bool {
	return !isNewDirectory(localCluster{Data: data}.directory(1))
}

// chooseData keeps a new cluster out of the directory of a single node.
func (l *localCluster) chooseData(named bool) error {
	if !named && !holdsLocalCluster(l.Data) && holdsLocalCluster(server.DefaultData) { // Earlier releases put it there.
		l.Data = server.DefaultData
	}
	if !isNewDirectory(l.Data) && !holdsLocalCluster(l.Data) {
		return command.WithHint(fmt.Errorf("%s holds the data of a single node", l.Data), "start that node with 'stela serve', or choose another --data")
	}
	return nil
}

// checkNotLocalCluster keeps a new node out of the directory of 'cluster up'.
func checkNotLocalCluster(data string) error {
	if isNewDirectory(data) && holdsLocalCluster(data) {
		return command.WithHint(fmt.Errorf("%s holds the nodes of a local cluster", data), "start them with 'stela cluster up --data %s', or choose another --data", data)
	}
	return nil
}

func newClusterUp(g *globalFlags) *cobra.Command {
	l := &localCluster{}
	cmd := &cobra.Command{
		Use:   "up [flags] [-- SERVE-FLAGS]",
		Short: "Run a cluster on this machine until Ctrl-C",
		Long: `Run a cluster on this machine in the foreground, with one process per node. The
nodes use consecutive ports and separate directories under --data. Ctrl-C stops
all of them. If a node exits before the cluster is ready, the command fails. If
a node exits later, it is not restarted, and the others keep running.
Flags after -- are passed to 'stela serve'. --secure requires TLS and
authentication, and creates the certificates under --data.`,
		Example: `  stela cluster up --nodes 3 --data /tmp/stela
  stela cluster up --secure
  stela cluster up --kafka-port 19092 --http-port 19644 --raft-port 13145
  stela cluster up -- --log-level debug -c num.partitions=6`,
		RunE: func(cmd *cobra.Command, args []string) error {
			l.Extra = args
			if err := l.validate(); err != nil {
				return err
			}
			if err := l.chooseData(cmd.Flag("data").Changed); err != nil {
				return err
			}
			if err := l.checkHTTPPorts(); err != nil {
				return err
			}
			if err := l.protect(g); err != nil {
				return err
			}
			return l.up(cmd.Context(), g)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&l.Nodes, "nodes", 3, fmt.Sprintf("number of nodes, 1 to %d", server.MaxNodes))
	flags.StringVar(&l.Data, "data", defaultClusterData, "the `directory` for all nodes' data")
	flags.StringVar(&l.Host, "host", "127.0.0.1", "the address to listen on")
	flags.BoolVar(&l.secure, "secure", false, "require TLS and authentication, and create certificates if there are none")
	flags.BoolVar(&l.insecure, "insecure", false, "let other machines connect without TLS or authentication")
	flags.IntVar(&l.KafkaPort, "kafka-port", defaultKafkaPort, "Kafka port of the first node")
	flags.IntVar(&l.HTTPPort, "http-port", defaultHTTPPort, "HTTP port of the first node")
	flags.IntVar(&l.RaftPort, "raft-port", defaultRaftPort, "Raft port of the first node")
	return cmd
}

// up runs the cluster until ctx ends or every node has ended.
func (l *localCluster) up(ctx context.Context, g *globalFlags) error {
	out := &sharedWriter{w: g.Err}
	nodes := make([]*process.Process, 0, l.Nodes)
	ended := make(chan int, l.Nodes)
	defer func() { stopAll(nodes) }()
	for node := 1; node <= l.Nodes; node++ {
		p, err := l.start(node, out, fmt.Sprintf("node %d | ", node))
		if err != nil {
			return err
		}
		nodes = append(nodes, p)
		go func() { // ends with the process, which stopAll stops
			<-p.Done()
			ended <- node
		}()
	}
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	ready := make(chan struct{})
	var formed atomic.Bool
	go func() { // ends when watching is cancelled
		defer close(ready)
		if l.waitReady(watching) == nil {
			formed.Store(true)
			fmt.Fprintf(out, "cluster is ready: kafka %s, http %s\n", joinAddresses(l.brokers()), l.http(1))
			if url := l.consoleURL(watching); url != "" {
				fmt.Fprintf(out, "console: %s\n", url)
			}
			if l.secure {
				printFirstCommands(g.Out, l.certs, l.kafka(1))
			}
		}
	}()
	defer func() { cancel(); <-ready }()
	for running := l.Nodes; running > 0; running-- {
		select {
		case <-ctx.Done():
			return nil
		case node := <-ended:
			if !formed.Load() && ctx.Err() == nil {
				return command.WithHint(fmt.Errorf("node %d exited before the cluster was ready", node),
					"its output above says why; --kafka-port, --http-port and --raft-port choose other ports")
			}
			fmt.Fprintf(out, "node %d ended: %v; it is not restarted\n", node, describeExit(nodes[node-1].Err()))
		}
	}
	return command.WithHint(errors.New("all nodes have ended"), "their output above says why")
}

func describeExit(err error) string {
	if err == nil {
		return "exit status 0"
	}
	return err.Error()
}

// stopAll stops all nodes at the same time and waits for them.
func stopAll(nodes []*process.Process) {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, node := range nodes {
		all.Go(func() { _ = node.Stop(ctx) }) // the exit status does not matter
	}
	all.Wait()
}

// A sharedWriter serializes the writes of several goroutines.
type sharedWriter struct {
	mu sync.Mutex // guards w
	w  io.Writer
}

func (s *sharedWriter) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.w.Write(b)
}
