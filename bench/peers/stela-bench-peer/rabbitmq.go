package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stela-db/stela/internal/process"
)

const (
	rabbitServer = "rabbitmq-server"
	// debianRabbit has Debian's scripts. Those on its PATH are wrappers that switch to the user
	// and the directories of the system's own broker.
	debianRabbit = "/usr/lib/rabbitmq/bin"
)

// rabbit is a RabbitMQ cluster with a port mapper (epmd) of its own.
type rabbit struct {
	bin      string // the directory of its scripts
	queues   int
	prefetch int
	window   int

	mapper  servers
	servers servers
	// port is that of epmd. Node i, from 0, has port+1+2i for clients and the next for other nodes.
	port int
}

// version implements peer. It reads the version from the name of the broker's directory, because
// rabbitmqctl would leave an epmd behind that listens on all interfaces.
func (r *rabbit) version(context.Context) (string, error) {
	if r.queues < 1 || r.prefetch < 1 || r.window < 1 {
		return "", errors.New("--queues, --prefetch and --window must be positive")
	}
	if r.bin == "" {
		r.bin = findRabbit()
	}
	script, err := filepath.EvalSymlinks(filepath.Join(r.bin, rabbitServer))
	if err != nil {
		return "", fmt.Errorf("find RabbitMQ (apt-get install rabbitmq-server, or --bin DIRECTORY): %w", err)
	}
	prefix := filepath.Join(filepath.Dir(script), "..", "plugins", "rabbit-")
	found, err := filepath.Glob(prefix + "[0-9]*")
	if err != nil || len(found) != 1 {
		return "", fmt.Errorf("find RabbitMQ's version: there is no single directory %s*", prefix)
	}
	return strings.TrimPrefix(found[0], prefix), nil
}

// findRabbit returns the directory of the rabbitmq-server on PATH, or else Debian's.
func findRabbit() string {
	path, err := exec.LookPath(rabbitServer)
	if err != nil {
		return debianRabbit
	}
	if target, err := filepath.EvalSymlinks(path); err == nil && filepath.Dir(target) == debianRabbit {
		return debianRabbit
	}
	return filepath.Dir(path)
}

// start implements peer.
func (r *rabbit) start(ctx context.Context, dir string, w workload) error {
	if w.ID != queue {
		return fmt.Errorf("RabbitMQ is not measured with %s, only with %s", w.ID, queue)
	}
	if r.queues > w.Clients {
		return fmt.Errorf("%d workers cannot serve %d queues: lower --queues", w.Clients, r.queues)
	}
	dir, err := filepath.Abs(dir) // The scripts may change their working directory.
	if err != nil {
		return fmt.Errorf("find RabbitMQ's directory: %w", err)
	}
	if err := r.servers.open(dir); err != nil {
		return err
	}
	if r.port, err = process.FreePorts(host, firstPort, 1+2*w.Nodes); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, ".erlang.cookie"), []byte(rand.Text()), 0o400); err != nil {
		return fmt.Errorf("write the nodes' shared secret: %w", err)
	}
	// Erlang would start epmd as a daemon that outlives the run.
	if err := r.mapper.start(process.Config{Path: "epmd", Args: []string{"-address", host, "-port", strconv.Itoa(r.port)}}); err != nil {
		return err
	}
	// Nodes that start together may form separate clusters, so each waits for the one before.
	for node := range w.Nodes {
		if err := r.startNode(ctx, dir, node); err != nil {
			return err
		}
	}
	return r.declare(w.Nodes)
}

// rabbitConfig returns the configuration of a node, which joins the nodes before it.
func rabbitConfig(node, port int) string {
	var config strings.Builder
	fmt.Fprintf(&config, "listeners.tcp.1 = %s:%d\nlog.console = true\nlog.file = false\n", host, port)
	config.WriteString("cluster_formation.peer_discovery_backend = classic_config\n")
	for other := range node + 1 {
		fmt.Fprintf(&config, "cluster_formation.classic_config.nodes.%d = %s\n", other+1, rabbitName(other))
	}
	return config.String()
}

func rabbitName(node int) string { return fmt.Sprintf("node-%d@localhost", node) }

func (r *rabbit) clientPort(node int) int { return r.port + 1 + 2*node }

// startNode starts a node and waits until it accepts clients.
func (r *rabbit) startNode(ctx context.Context, dir string, node int) error {
	base := filepath.Join(dir, "node-"+strconv.Itoa(node))
	if err := os.WriteFile(base+".conf", []byte(rabbitConfig(node, r.clientPort(node))), 0o600); err != nil {
		return fmt.Errorf("write a node's configuration: %w", err)
	}
	err := r.servers.start(process.Config{
		Path: filepath.Join(r.bin, rabbitServer), Args: []string{"-noinput"}, Dir: dir, Prefix: fmt.Sprintf("node %d | ", node),
		Env: append(process.Environment(),
			"HOME="+dir, "ERL_CRASH_DUMP_SECONDS=0", "ERL_EPMD_ADDRESS="+host, "ERL_EPMD_PORT="+strconv.Itoa(r.port),
			"ERL_AFLAGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
			"RABBITMQ_NODENAME="+rabbitName(node), "RABBITMQ_DIST_PORT="+strconv.Itoa(r.clientPort(node)+1),
			"RABBITMQ_CONFIG_FILE="+base+".conf", "RABBITMQ_MNESIA_BASE="+base, "RABBITMQ_LOG_BASE="+base,
			// These files do not exist, so the settings of the system's own broker do not apply.
			"RABBITMQ_CONF_ENV_FILE="+base+".env", "RABBITMQ_ADVANCED_CONFIG_FILE="+base+".config",
			"RABBITMQ_ENABLED_PLUGINS_FILE="+base+".plugins",
			// With this the script replaces itself with the node, which then ends with this process.
			"RABBITMQ_ALLOW_INPUT=true",
		),
	})
	if err != nil {
		return err
	}
	return r.servers.await(ctx, "start a node of RabbitMQ", func(context.Context) error {
		return r.withChannel(node, func(*amqp.Channel) error { return nil })
	})
}

// withChannel calls use with a channel on a new connection to a node.
func (r *rabbit) withChannel(node int, use func(*amqp.Channel) error) error {
	connection, err := amqp.Dial(fmt.Sprintf("amqp://%s:%d/", host, r.clientPort(node)))
	if err != nil {
		return fmt.Errorf("connect to node %d: %w", node, err)
	}
	defer func() { _ = connection.Close() }() // The work on it has ended, and has its own result.
	channel, err := connection.Channel()
	if err != nil {
		return fmt.Errorf("open a channel to node %d: %w", node, err)
	}
	return use(channel)
}

func queueName(i int) string { return "bench-" + strconv.Itoa(i) }

// declare creates the quorum queues. Queue i is declared at node i modulo nodes, which then leads
// it. Every node must know the queue, or else the nodes have not formed one cluster.
func (r *rabbit) declare(nodes int) error {
	arguments := amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": nodes}
	for i := range r.queues {
		for step := range nodes {
			err := r.withChannel((i+step)%nodes, func(channel *amqp.Channel) error {
				declare := channel.QueueDeclarePassive
				if step == 0 {
					declare = channel.QueueDeclare
				}
				_, err := declare(queueName(i), true, false, false, false, arguments)
				return err
			})
			if err != nil {
				return fmt.Errorf("declare queue %s: %w", queueName(i), err)
			}
		}
	}
	return nil
}

// processes implements peer.
func (r *rabbit) processes() []int { return r.servers.processes() }

// stop implements peer. The data is not needed again, and an orderly stop takes many seconds.
func (r *rabbit) stop() {
	<-time.After(time.Second) // The benchmark reads the nodes' CPU time after the measurement, and does not say when.
	r.servers.stop(syscall.SIGKILL)
	r.mapper.stop(syscall.SIGKILL)
}
