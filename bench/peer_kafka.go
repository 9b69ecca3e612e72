package bench

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/process"
)

// systemKafka is the name of the system for all peers that are Kafka.
const systemKafka = "kafka"

// installPeers is the command that installs the peers.
const installPeers = "make bench-peers"

// heapFlags and virtualMachineFlags are the JVM flags of Kafka's own start scripts.
var (
	heapFlags           = []string{"-Xms1g", "-Xmx1g"}
	virtualMachineFlags = []string{
		"-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
		"-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true",
	}
)

// Kafka is Apache Kafka in KRaft mode: each node is broker and controller, in a JVM of its own.
type Kafka struct {
	Dir string // where it is installed, with the files version and libs/*.jar
	TLS bool   // for clients and between brokers
}

// Name implements System.
func (k *Kafka) Name() string {
	if k.TLS {
		return systemKafka + "-tls"
	}
	return systemKafka
}

// Version implements System.
func (k *Kafka) Version(context.Context) (string, error) {
	version, err := os.ReadFile(filepath.Join(k.Dir, "version"))
	if err != nil {
		return "", fmt.Errorf("kafka is not installed (%s): %w", installPeers, err)
	}
	if _, err := exec.LookPath("java"); err != nil {
		return "", fmt.Errorf("kafka needs Java (%s): %w", installPeers, err)
	}
	return strings.TrimSpace(string(version)), nil
}

// Prepare implements System. It formats each node's storage, for which it starts a JVM per node.
func (k *Kafka) Prepare(ctx context.Context, layout Layout) (*Cluster, error) {
	java, err := exec.LookPath("java")
	if err != nil {
		return nil, fmt.Errorf("find Java: %w", err)
	}
	first, err := process.FreePorts(host, layout.Port, 3*layout.Nodes)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(layout.Dir) // The JVMs have other working directories.
	if err != nil {
		return nil, fmt.Errorf("find the cluster's directory: %w", err)
	}
	cluster, id := &Cluster{}, clusterID()
	certs := ""
	if k.TLS {
		certs = filepath.Join(dir, "certs")
		if cluster.TLS, err = certificates(certs, layout.Nodes); err != nil {
			return nil, err
		}
	}
	for number := 1; number <= layout.Nodes; number++ {
		node := kafkaNode{Number: number, Nodes: layout.Nodes, Port: first, Dir: filepath.Join(dir, "node-"+strconv.Itoa(number)), Certs: certs}
		if layout.geography != nil {
			if node.Relay, err = layout.geography.relay(node.replication()); err != nil {
				return nil, err
			}
		}
		if err := os.MkdirAll(node.Dir, 0o755); err != nil {
			return nil, fmt.Errorf("make a directory for a broker: %w", err)
		}
		if err := os.WriteFile(node.file(), []byte(node.properties()), 0o644); err != nil {
			return nil, fmt.Errorf("write a broker's configuration: %w", err)
		}
		format := exec.CommandContext(ctx, java, k.arguments([]string{"-Xmx256m"}, "kafka.tools.StorageTool", "format", "-t", id, "-c", node.file())...)
		if out, err := format.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("format the storage of broker %d: %w\n%s", number, err, out)
		}
		cluster.Nodes = append(cluster.Nodes, &Node{
			ID: int32(number), Data: node.data(),
			Command: process.Config{
				Path: java, Dir: node.Dir,
				Args: k.arguments(slices.Concat(heapFlags, virtualMachineFlags), "kafka.Kafka", node.file()),
			},
		})
		cluster.Brokers = append(cluster.Brokers, node.address(number))
	}
	return cluster, nil
}

// arguments returns the arguments of java for one of Kafka's programs.
func (k *Kafka) arguments(flags []string, program ...string) []string {
	libs, err := filepath.Abs(filepath.Join(k.Dir, "libs"))
	if err != nil {
		libs = filepath.Join(k.Dir, "libs") // Without a working directory there is no better path.
	}
	// Log only warnings. With Kafka's own configuration it would log more, to files.
	return slices.Concat(flags, []string{"-Dorg.apache.logging.log4j.level=WARN", "-cp", filepath.Join(libs, "*")}, program)
}

// clusterID returns a new cluster id in Kafka's format.
func clusterID() string {
	id := make([]byte, 16)
	_, _ = rand.Read(id) // never fails
	id[0] &= 0x7f        // An id that starts with "-" would be parsed as a flag.
	return base64.RawURLEncoding.EncodeToString(id)
}

// A kafkaNode is one broker and controller. Nodes are numbered from 1.
type kafkaNode struct {
	Number int
	Nodes  int
	Port   int // the first node's port for clients, followed by those of the others and then by the ports of the controllers and for replication
	Dir    string
	Certs  string // directory with certificates; empty: no TLS
	Relay  string // the address at which the other brokers reach this one; empty: that for clients
}

func (n kafkaNode) file() string { return filepath.Join(n.Dir, "server.properties") }
func (n kafkaNode) data() string { return filepath.Join(n.Dir, "data") }

func (n kafkaNode) address(number int) string {
	return net.JoinHostPort(host, strconv.Itoa(n.Port+number-1))
}

func (n kafkaNode) controller(number int) string { return n.address(n.Nodes + number) }

func (n kafkaNode) replication() string { return n.address(2*n.Nodes + n.Number) }

// properties returns the broker's configuration. It differs from Kafka's defaults in three points: everything has three replicas, of which
// two must have a record; topics are not created automatically; and the files of deleted topics are
// removed after a second instead of a minute, so that this does not disturb the next peer.
func (n kafkaNode) properties() string {
	var voters []string
	for number := 1; number <= n.Nodes; number++ {
		voters = append(voters, fmt.Sprintf("%d@%s", number, n.controller(number)))
	}
	replicas, inSync := strconv.Itoa(n.Nodes), strconv.Itoa(n.Nodes/2+1)
	protocol := "PLAINTEXT"
	if n.Certs != "" {
		protocol = "SSL"
	}
	listeners := protocol + "://" + n.address(n.Number)
	advertised, protocols, between := listeners, protocol+":"+protocol, protocol
	if n.Relay != "" {
		between = "REPLICATION"
		listeners += "," + between + "://" + n.replication()
		advertised += "," + between + "://" + n.Relay
		protocols += "," + between + ":" + protocol
	}
	properties := [][2]string{
		{"process.roles", "broker,controller"},
		{"node.id", strconv.Itoa(n.Number)},
		{"controller.quorum.voters", strings.Join(voters, ",")},
		{"listeners", listeners + ",CONTROLLER://" + n.controller(n.Number)},
		{"advertised.listeners", advertised},
		{"controller.listener.names", "CONTROLLER"},
		{"listener.security.protocol.map", "CONTROLLER:PLAINTEXT," + protocols},
		{"inter.broker.listener.name", between},
		{"log.dirs", n.data()},
		{"default.replication.factor", replicas},
		{"min.insync.replicas", inSync},
		{"offsets.topic.replication.factor", replicas},
		{"transaction.state.log.replication.factor", replicas},
		{"transaction.state.log.min.isr", inSync},
		{"share.coordinator.state.topic.replication.factor", replicas},
		{"share.coordinator.state.topic.min.isr", inSync},
		{"auto.create.topics.enable", "false"},
		{"log.segment.delete.delay.ms", "1000"},
	}
	if n.Certs != "" {
		properties = append(properties, [][2]string{
			{"ssl.keystore.type", "PEM"},
			{"ssl.keystore.location", nodeCertificate(n.Certs, n.Number)},
			{"ssl.truststore.type", "PEM"},
			{"ssl.truststore.location", filepath.Join(n.Certs, "ca.pem")},
		}...)
	}
	var b strings.Builder
	for _, property := range properties {
		// In a Java properties file a backslash starts an escape sequence.
		b.WriteString(property[0] + "=" + strings.ReplaceAll(property[1], `\`, `\\`) + "\n")
	}
	return b.String()
}
