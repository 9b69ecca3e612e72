package bench

import (
	"os"
	"path/filepath"
)

// driver is the program of bench/peers for peers without Kafka's protocol.
const driver = "stela-bench-peer"

// flushMessages is the topic config that makes Kafka sync.
const flushMessages = "flush.messages"

// OtherPeers returns all peers except Stela, installed below dir, in the
// order in which they take turns. Peer.Version says whether a peer is installed.
func OtherPeers(dir string) []*Peer {
	kafka := &Kafka{Dir: filepath.Join(dir, "kafka")}
	program := func(workloads []string, args ...string) *Program {
		return &Program{Path: filepath.Join(dir, "bin", driver), Args: args, Workloads: workloads}
	}
	publish := []string{"B3", "B4", "B13"}
	return []*Peer{
		{Name: "kafka", Durability: "in the page cache of all replicas in sync", System: kafka},
		{
			Name: "kafka-sync", Durability: "synced by all replicas in sync", System: kafka,
			TopicConfigs: map[string]string{flushMessages: "1"},
		},
		{
			Name: "kafka-tls", Durability: "in the page cache of all replicas in sync, with TLS",
			System: &Kafka{Dir: kafka.Dir, TLS: true}, Workloads: TLSWorkloads(),
		},
		{Name: "nats", Durability: "in the page cache of a majority", Program: program(publish, "nats")},
		{Name: "nats-sync", Durability: "synced by a majority", Program: program(publish, "nats", "--sync", "always")},
		{Name: "postgres", Durability: "synced by one node, the only one", Program: program([]string{"B13"}, "postgresql")},
		{Name: "rabbitmq", Durability: "synced by a majority", Program: program([]string{"B22"}, "rabbitmq")},
		{Name: peerRestate, Durability: "synced by a majority", System: &Restate{Dir: filepath.Join(dir, "restate")}, Workloads: []string{"B33"}},
	}
}

// TLSWorkloads returns the workloads of peers with TLS: those that encrypt most bytes, and most small requests.
func TLSWorkloads() []string { return []string{"B1", "B3", "B12", "B12m"} }

// BaselineWorkloads returns the workloads of the baseline: those that show most regressions.
func BaselineWorkloads() []string {
	return []string{"B1", "B3", "B4", "B5", "B7w", "B12", "B12m", "B13", "B18", "B19", "B19l", "B20", "B21", "B25", "B31", "B33", "B35"}
}

// Baseline returns the path of the binary of an earlier commit of Stela.
func Baseline() string { return filepath.Join(PeersDir(), "bin", "stela-baseline") }

// PeersDir returns the directory in which the install script installs the peers: $STELA_BENCH_PEERS, or a directory
// below the user's home.
func PeersDir() string {
	if dir := os.Getenv("STELA_BENCH_PEERS"); dir != "" {
		return dir
	}
	home, err := os.UserHomeDir()
	if err != nil {
		home = "." // No peer is installed there, which Peer.Version reports.
	}
	return filepath.Join(home, ".cache", "stela-bench")
}
