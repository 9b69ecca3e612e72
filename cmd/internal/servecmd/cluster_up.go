package servecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/localcluster"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/shell"
	"github.com/stela-db/stela/server"
)

// defaultClusterData differs from a single node's directory, so that both commands can be tried in
// one place.
const defaultClusterData = "stela-cluster"

// A localCluster has the flags of 'cluster up'.
type localCluster struct {
	localcluster.Cluster

	secure, insecure bool
	certs            string // the folder of certificates, with secure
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
		if listener, err := net.Listen("tcp", l.HTTP(node)); err == nil {
			_ = listener.Close() // It has had no connection.
		} else if errors.Is(err, syscall.EADDRINUSE) {
			return command.WithHint(fmt.Errorf("%s is in use", l.HTTP(node)),
				"stop the other cluster, or choose other ports with --kafka-port, --http-port and --raft-port")
		}
	}
	return nil
}

// holdsLocalCluster reports whether 'cluster up' has started nodes below a directory.
func holdsLocalCluster(data string) bool {
	return !IsNewDirectory(localcluster.Cluster{Data: data}.Directory(1))
}

// chooseData keeps a new cluster out of the directory of a single node.
func (l *localCluster) chooseData(named bool) error {
	if !named && !holdsLocalCluster(l.Data) && holdsLocalCluster(server.DefaultData) { // Earlier releases put it there.
		l.Data = server.DefaultData
	}
	if !IsNewDirectory(l.Data) && !holdsLocalCluster(l.Data) {
		return command.WithHint(fmt.Errorf("%s holds the data of a single node", l.Data), "start that node with 'stela serve', or choose another --data")
	}
	return nil
}

// checkNotLocalCluster keeps a new node out of the directory of 'cluster up'.
func checkNotLocalCluster(data string) error {
	if IsNewDirectory(data) && holdsLocalCluster(data) {
		return command.WithHint(fmt.Errorf("%s holds the nodes of a local cluster", data), "start them with 'stela cluster up --data %s', or choose another --data", shell.Argument(data))
	}
	return nil
}

// NewClusterUp returns the command 'stela cluster up'.
func NewClusterUp(g *cli.Globals) *cobra.Command {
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
	flags.IntVar(&l.KafkaPort, "kafka-port", localcluster.DefaultKafkaPort, "Kafka port of the first node")
	flags.IntVar(&l.HTTPPort, "http-port", localcluster.DefaultHTTPPort, "HTTP port of the first node")
	flags.IntVar(&l.RaftPort, "raft-port", localcluster.DefaultRaftPort, "Raft port of the first node")
	return cmd
}

// up runs the cluster until ctx ends or every node has ended.
func (l *localCluster) up(ctx context.Context, g *cli.Globals) error {
	out := &sharedWriter{w: g.Err}
	nodes := make([]*process.Process, 0, l.Nodes)
	ended := make(chan int, l.Nodes)
	defer func() { localcluster.StopAll(nodes) }()
	for node := 1; node <= l.Nodes; node++ {
		p, err := l.Start(node, out, fmt.Sprintf("node %d | ", node))
		if err != nil {
			return err
		}
		nodes = append(nodes, p)
		go func() { // ends with the process, which localcluster.StopAll stops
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
		if l.WaitReady(watching) == nil {
			formed.Store(true)
			fmt.Fprintf(out, "cluster is ready: kafka %s, http %s\n", cli.JoinAddresses(l.Brokers()), l.HTTP(1))
			if url := l.ConsoleURL(watching); url != "" {
				fmt.Fprintf(out, "console: %s\n", url)
			}
			if l.secure {
				printFirstCommands(g.Out, l.certs, l.Kafka(1))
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
			fmt.Fprintf(out, "node %d ended: %v; it is not restarted\n", node, localcluster.DescribeExit(nodes[node-1].Err()))
		}
	}
	return command.WithHint(errors.New("all nodes have ended"), "their output above says why")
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
