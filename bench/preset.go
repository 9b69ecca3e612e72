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
// take an hour, so only the main comparisons have later rounds, and the cheap ones come first.
var preset = []struct {
	workload string
	always   []string // the peers of every round
	once     []string // further peers of the first round
}{
	// A workload with its own clusters stops the shared ones, so it runs before their warm-up.
	{"failover", nil, []string{peerStela, peerKafka}},
	// Compaction's fill also warms up Kafka for the workloads after it.
	{"compaction", []string{peerStela, peerKafka}, nil},
	{"bulk", []string{peerStela, peerBaseline, peerKafka}, []string{peerKafkaSync}},
	{"no-linger", []string{peerStela, peerBaseline, peerKafka}, []string{peerKafkaSync, peerNATSSync}},
	{"one-in-flight", []string{peerStela, peerKafka}, []string{peerBaseline, peerKafkaSync}},
	{"busy-disk", nil, []string{peerStela, peerKafka, peerKafkaSync}},
	{"steady", nil, []string{peerStela, peerKafka, peerKafkaSync}},
	{"appends", []string{peerStela, peerBaseline}, []string{peerNATSSync, peerPostgres}},
	{"partitions-5000", []string{peerStela, peerBaseline}, nil},
	{"catch-up", []string{peerStela, peerKafka}, nil},
	{"partitions-1000", nil, []string{peerStela, peerKafka, peerKafkaSync}},
}

// PresetPeers returns the names of the peers that the preset measures.
func PresetPeers() []string {
	return []string{peerStela, peerBaseline, peerKafka, peerKafkaSync, peerNATSSync, peerPostgres}
}

// presetRounds returns the first round of every workload, followed by the later rounds.
func presetRounds(peers []*Peer, pairs int) []round {
	named := func(names []string) []*Peer {
		return slices.DeleteFunc(slices.Clone(peers), func(p *Peer) bool { return !slices.Contains(names, p.Name) })
	}
	var first, later []round
	for _, entry := range preset {
		config := workloadNamed(entry.workload)
		if entry.always == nil {
			config.Pairs = 1
		}
		first = append(first, round{config, 1, named(slices.Concat(entry.always, entry.once))})
		for pair := 2; pair <= config.turnsPerPeer(pairs); pair++ {
			later = append(later, round{config, pair, named(entry.always)})
		}
	}
	// Workloads that first have to fill the disk take longest.
	slices.SortStableFunc(later, func(a, b round) int { return cmp.Compare(a.config.DataBytes, b.config.DataBytes) })
	return slices.DeleteFunc(slices.Concat(first, later), func(r round) bool { return len(r.peers) == 0 })
}
