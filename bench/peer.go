package bench

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/stela-db/stela/internal/process"
)

// The names of the peers that the report and the preset refer to.
const (
	peerStela     = "stela"
	peerOneShard  = "stela-1-shard"
	peerSpread    = "stela-spread"
	peerBaseline  = "stela-baseline"
	peerKafka     = "kafka"
	peerKafkaSync = "kafka-sync"
	peerStelaTLS  = peerStela + tlsSuffix
	peerKafkaTLS  = peerKafka + tlsSuffix
	peerNATSSync  = "nats-sync"
	peerPostgres  = "postgres"
	peerRabbitMQ  = "rabbitmq"
	peerRestate   = "restate"
)

// tlsSuffix follows the name of a peer in that of its variant with TLS.
const tlsSuffix = "-tls"

// A Peer is one system in one configuration, under the name that --peers takes.
// Exactly one of System and Program is set.
type Peer struct {
	Name string

	// Durability says in a few words where an acknowledged record is, for
	// the report: "synced by a majority", "in the page cache of all replicas".
	Durability string

	// System is a cluster of processes for which this package has the client. Peers with a
	// System of the same name share its processes, so that a JVM is warmed up only once.
	System System

	// TopicConfigs are set on every topic that is created for this peer.
	TopicConfigs map[string]string

	// Workloads are those that the peer runs; nil: all that it can.
	Workloads []string

	// Program measures a peer that needs a client library of its own.
	Program *Program
}

// Version returns the version of the installed peer, or an error that says
// what is missing and which command installs it.
func (p *Peer) Version(ctx context.Context) (string, error) {
	if p.System != nil {
		return p.System.Version(ctx)
	}
	return p.Program.Version(ctx)
}

// A System starts nodes as processes. The state of a
// cluster is in Cluster.
type System interface {
	// Name is the same for all peers that may share processes.
	Name() string
	// Version is Peer.Version.
	Version(ctx context.Context) (string, error)
	// Prepare creates the nodes' directories with everything that they need before their first start, such as formatted
	// storage and configuration files, and chooses free ports. It does not start the nodes.
	Prepare(ctx context.Context, layout Layout) (*Cluster, error)
}

// A Layout says how large a cluster is, and where its data and ports are.
type Layout struct {
	Dir   string // an empty directory
	Nodes int    // 1 or 3
	Port  int    // the first port to try

	geography *geography // nil unless the nodes are in regions
}

// A Cluster has the nodes of one system, running or not.
type Cluster struct {
	Nodes   []*Node
	Brokers []string    // Kafka bootstrap addresses, one for each node, in their order
	HTTP    []string    // HTTP addresses, one for each node, in their order; Kafka has none
	TLS     *tls.Config // of clients; nil: plaintext

	admin string // Restate only: the address of the first node's admin API
}

// A Node is one process that can be started, killed and restarted with the same data.
type Node struct {
	ID      int32          // the node's id in Kafka's metadata
	Data    string         // its data directory
	Command process.Config // how it is started; Start sets Output and Prefix
	Metrics string         // URL of its Prometheus metrics, "" for none
	Web     *http.Client   // that reads them; nil: the default client

	name    string // set if the process is not a node of the log
	process *process.Process
}

// label names the process in logs and errors.
func (n *Node) label() string { return cmp.Or(n.name, fmt.Sprintf("node %d", n.ID)) }

// Start starts the node. Its output is written to out.
func (n *Node) Start(out io.Writer) error {
	if n.Running() {
		return fmt.Errorf("start %s: it is already running", n.label())
	}
	command := n.Command
	command.Output, command.Prefix = out, n.label()+" | "
	p, err := process.Start(command)
	if err != nil {
		return fmt.Errorf("start %s: %w", n.label(), err)
	}
	n.process = p
	return nil
}

// Running reports whether the node's process exists. A paused one does.
func (n *Node) Running() bool { return n.process != nil && n.process.Running() }

// PID returns the process id, or 0 before the first start.
func (n *Node) PID() int {
	if n.process == nil {
		return 0
	}
	return n.process.ID()
}

// Kill kills the process with SIGKILL and waits for its end.
func (n *Node) Kill() {
	if n.process != nil {
		n.process.Kill()
	}
}

// Pause pauses the process with SIGSTOP.
func (n *Node) Pause() { n.signal(syscall.SIGSTOP) }

// Resume continues a paused process.
func (n *Node) Resume() { n.signal(syscall.SIGCONT) }

func (n *Node) signal(s syscall.Signal) {
	if n.process != nil {
		n.process.Signal(s)
	}
}

// Done is closed when the process has ended. It is nil before the first start.
func (n *Node) Done() <-chan struct{} {
	if n.process == nil {
		return nil
	}
	return n.process.Done()
}

// stopTimeout is how long a node may take to stop before it is killed.
const stopTimeout = 30 * time.Second

// Start starts all nodes.
func (c *Cluster) Start(out io.Writer) error {
	for _, n := range c.Nodes {
		if err := n.Start(out); err != nil {
			return err
		}
	}
	return nil
}

// Kill kills all nodes at the same time.
func (c *Cluster) Kill() {
	for _, n := range c.Nodes {
		n.signal(syscall.SIGKILL)
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
}

// Stop stops all nodes with SIGTERM, and kills those that have not ended after stopTimeout.
func (c *Cluster) Stop() {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	var stopping sync.WaitGroup
	for _, n := range c.Nodes {
		if n.Resume(); n.process != nil { // One signal each: a second one would end the node before it has written its profiles.
			stopping.Go(func() { _ = n.process.Stop(ctx) }) // The log has the reason of a failure.
		}
	}
	stopping.Wait()
}

// Check returns an error if a node that was started has ended.
func (c *Cluster) Check() error {
	var ended []error
	for _, n := range c.Nodes {
		if n.process != nil && !n.process.Running() {
			ended = append(ended, fmt.Errorf("%s ended: %w", n.label(), n.process.Err()))
		}
	}
	return errors.Join(ended...)
}

// processes returns the process ids of the running nodes.
func (c *Cluster) processes() []int {
	var all []int
	for _, n := range c.Nodes {
		if n.Running() {
			all = append(all, n.PID())
		}
	}
	return all
}
