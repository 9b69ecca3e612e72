package bench

import (
	"cmp"
	"slices"
	"time"
)

// The name and the defaults of the preset that measures the README's rows.
const (
	PresetName      = "readme"
	PresetPairs     = 3
	PresetTimeLimit = 30 * time.Minute
)

// preset lists the preset's workloads, which keep their full size. Three turns of every peer would
// take over an hour, so the first round has only the README's columns, and only the main comparisons
// have later rounds.
var preset = []struct {
	workload string
	first    []string // the peers besides Stela in the first round
	later    []string // and in later ones
}{
	// A workload with its own clusters stops the shared ones, so it runs before their warm-up.
	{"failover", []string{peerKafka}, nil},
	// Compaction's fill also warms up Kafka for the workloads after it.
	{"compaction", []string{peerKafka}, []string{peerKafka}},
	{"bulk", []string{peerKafka, peerKafkaSync}, []string{peerBaseline, peerKafka}},
	{"no-linger", []string{peerKafka, peerKafkaSync}, []string{peerBaseline, peerKafka}},
	{"one-in-flight", []string{peerKafka, peerKafkaSync}, []string{peerKafka}},
	{"busy-disk", []string{peerKafka, peerKafkaSync}, nil},
	{"steady", []string{peerKafka, peerKafkaSync}, nil},
	{"appends", []string{peerNATSSync, peerPostgres}, []string{peerBaseline}},
	{"partitions-5000", nil, []string{peerBaseline}},
	{"catch-up", []string{peerKafka}, []string{peerKafka}},
	{"partitions-1000", []string{peerKafka, peerKafkaSync}, nil},
}

// PresetPeers returns the names of the peers that the preset measures.
func PresetPeers() []string {
	return []string{peerStela, peerBaseline, peerKafka, peerKafkaSync, peerNATSSync, peerPostgres}
}

// presetRounds returns the first round of every workload, followed by the later rounds.
func presetRounds(peers []*Peer, pairs int) []round {
	withStela := func(names []string) []*Peer {
		return slices.DeleteFunc(slices.Clone(peers), func(p *Peer) bool {
			return len(names) == 0 || p.Name != peerStela && !slices.Contains(names, p.Name)
		})
	}
	var first, later []round
	for _, entry := range preset {
		config := workloadNamed(entry.workload)
		if entry.later == nil {
			config.Pairs = 1
		}
		first = append(first, round{config, 1, withStela(entry.first)})
		// A peer that has missed the first round gets its last turn in an extra one.
		extra := slices.DeleteFunc(slices.Clone(entry.later), func(name string) bool { return slices.Contains(entry.first, name) })
		turns := config.turnsPerPeer(pairs)
		for pair := 2; pair <= turns; pair++ {
			later = append(later, round{config, pair, withStela(entry.later)})
		}
		later = append(later, round{config, turns + 1, withStela(extra)})
	}
	// Workloads that first have to fill the disk take longest.
	slices.SortStableFunc(later, func(a, b round) int { return cmp.Compare(a.config.DataBytes, b.config.DataBytes) })
	return slices.DeleteFunc(slices.Concat(first, later), func(r round) bool { return len(r.peers) == 0 })
}
