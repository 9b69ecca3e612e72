package bench

import (
	"slices"
	"time"
)

// The name and the defaults of the preset that measures the README's rows.
const (
	PresetName      = "readme"
	PresetPairs     = 3
	PresetTimeLimit = 2 * time.Hour
)

// preset lists the preset's workloads, which keep their full size, with the peers besides Stela.
var preset = []struct {
	workload string
	peers    []string
}{
	// A workload with its own clusters stops the shared ones, so it runs before their warm-up.
	{"failover", []string{peerKafka}},
	{"distance", []string{peerKafka}},
	{"light-orders", []string{peerBaseline}},
	{"saga", []string{peerBaseline, peerRestate}},
	{"continuous-backup", nil},
	{"fleet", []string{peerBaseline}}, // Kafka would leave two cores no idle time, even at the lower rate.
	{"mixed-reads", []string{peerSpread, peerStelaTLS, peerBaseline, peerKafka, peerKafkaTLS}},
	{"appends", []string{peerOneShard, peerSpread, peerBaseline, peerNATSSync, peerPostgres}},
	{"no-linger", []string{peerOneShard, peerSpread, peerBaseline, peerKafka, peerKafkaSync}},
	{"one-in-flight", []string{peerBaseline, peerKafka, peerKafkaSync}},
	{"busy-disk", []string{peerKafka}},
	{"steady", []string{peerKafka}},
	{"transactions", []string{peerKafka}},
	{"commits", []string{peerKafka}},
	// The heavy loads come last, because Stela's leaders stay spread for ten minutes after them.
	{"bulk", []string{peerBaseline, peerKafka, peerKafkaSync}},
	{"small-batches", []string{peerKafka}},
	{"catch-up", []string{peerStelaTLS, peerKafka, peerKafkaTLS}},
	{"queue", []string{peerKafka, peerRabbitMQ}},
	{"partitions-1000", []string{peerKafka}},
}

// PresetPeers returns the names of the peers that the preset measures.
func PresetPeers() []string {
	return []string{peerStela, peerOneShard, peerSpread, peerStelaTLS, peerBaseline, peerKafka, peerKafkaSync, peerKafkaTLS, peerNATSSync, peerPostgres, peerRabbitMQ, peerRestate}
}

func presetRounds(peers []*Peer, pairs int) (rounds []round) {
	for _, entry := range preset {
		config := workloadNamed(entry.workload)
		chosen := slices.DeleteFunc(slices.Clone(peers), func(p *Peer) bool { return p.Name != peerStela && !slices.Contains(entry.peers, p.Name) })
		for pair := 1; len(chosen) > 0 && pair <= config.turnsPerPeer(pairs); pair++ {
			rounds = append(rounds, round{config, pair, chosen})
		}
	}
	return rounds
}
