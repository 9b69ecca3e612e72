package bench

import (
	"fmt"
	"strings"
	"time"
)

// The kinds of workloads. Each has a function that runs it.
const (
	KindProduce     = "produce"     // one producer on a new topic
	KindMemory      = "memory"      // resident memory of new nodes, idle and after a load
	KindStart       = "start"       // time from start to first acknowledgement
	KindFault       = "fault"       // a leader is killed or stopped
	KindRecovery    = "recovery"    // restart after all nodes were killed, with data on disk
	KindCatchUp     = "catch-up"    // an existing topic is read
	KindMixed       = "mixed"       // parts of a log that several topics share are read
	KindFleet       = "fleet"       // many small producers and groups on many topics, over TLS
	KindAppend      = "append"      // conditional appends to streams
	KindTail        = "tail"        // one producer, and tailing consumers
	KindTransaction = "transaction" // one producer that commits transactions
	KindCommit      = "commit"      // groups that commit offsets
	KindCompact     = "compact"     // a compacted topic shrinks while a producer goes on
	KindRelocation  = "relocation"  // live records leave mostly dead segments while a producer goes on
	KindSubscribe   = "subscribe"   // memory of idle subscribers, and delivery to a live one
	KindLargeStore  = "large-store" // pages of streams and tag conditions, before and after a fill
	KindOrders      = "orders"      // the order services at full load, and their rebuilds
	KindSaga        = "saga"        // an order saga at a fixed rate and at full load
	KindDivided     = "divided"     // one instance of an entity against three and six
	KindEmptyDisk   = "empty-disk"  // the first command of an instance without a state
	KindScaling     = "scaling"     // one payment instance against three
	KindOutage      = "outage"      // the payment service is down while orders arrive
	KindQueue       = "queue"       // a producer and the workers of a share group at the same time
	KindBacklog     = "backlog"     // workers drain a small and a large backlog
	KindBackup      = "backup"      // a backup, cp of its files and a restore, at two sizes
	KindLink        = "link"        // stela link and MirrorMaker 2 copy a backlog from Kafka
	KindContinuous  = "continuous"  // one producer, without and with a continuous backup
	KindColdReplay  = "cold-replay" // a consumer of a tiered topic and a download of its objects, at two sizes
	KindColdStream  = "cold-stream" // reads of streams whose events are in the tier
	KindTiering     = "tiering"     // one producer, without and with uploads to a tier
	KindDistance    = "distance"    // many producers, with the nodes in one, two and three regions
	KindInterfaces  = "interfaces"  // each feature through each interface, at two sizes
	KindElsewhere   = "elsewhere"   // not run by this package; only listed
)

// A Config describes a workload. Fields that it does not use are zero.
type Config struct {
	Name  string `json:"name"`  // "bulk"
	ID    string `json:"id"`    // "B1": an alias of the name, and the key of stored results
	Title string `json:"title"` // a few words for lists and tables
	Kind  string `json:"kind"`

	Nodes       int           `json:"nodes,omitempty"`        // processes of the cluster, and replicas
	Partitions  int           `json:"partitions,omitempty"`   // of the topic
	Records     int64         `json:"records,omitempty"`      // measured
	Warm        int64         `json:"warm,omitempty"`         // records that are sent before the measured ones
	RecordBytes int           `json:"record_bytes,omitempty"` // of a value
	Keys        int           `json:"keys,omitempty"`         // number of different keys, streams or customers; 0: no keys
	Streams     int           `json:"streams,omitempty"`      // that a fill creates, with one event each
	Linger      time.Duration `json:"linger_ns,omitempty"`
	BatchBytes  int           `json:"batch_bytes,omitempty"` // the largest batch; 0: Kafka's limit of 1 MiB
	Outstanding int           `json:"outstanding,omitempty"` // records in flight; 0: as many as the client's buffer holds
	Rate        int           `json:"rate,omitempty"`        // records a second, on a fixed schedule; 0: as fast as possible
	Limit       time.Duration `json:"limit_ns,omitempty"`    // no records are sent after this time; subscribers or nodes idle, or a fault is observed, for this long
	Delay       time.Duration `json:"delay_ns,omitempty"`    // of each response of the payment provider or the bucket; the round trip between regions
	Clients     int           `json:"clients,omitempty"`     // concurrent clients that append or produce, tailing consumers, workers, downloads or idle subscribers
	Transaction int           `json:"transaction,omitempty"` // records of a transaction
	BusyDisk    bool          `json:"busy_disk,omitempty"`   // another program writes to the disk meanwhile
	Trials      int           `json:"trials,omitempty"`      // number of faults of each kind, of restarts or of rounds in one run
	PeerTrials  int           `json:"peer_trials,omitempty"` // the same for all peers but Stela, which take ten times as long; 0: Trials
	Pairs       int           `json:"pairs,omitempty"`       // maximum number of turns of each peer; 0: no maximum
	DataBytes   int64         `json:"data_bytes,omitempty"`  // written to the log before the measurement
	Seed        uint64        `json:"seed,omitempty"`        // of generated data
	Cells       string        `json:"cells,omitempty"`       // a regular expression that selects the parts of KindInterfaces

	sized bool // DataBytes was set by WithPrefill, so that Quick does not change it
}

const (
	kilobyteRecord = 1024
	// limit ends a run with a slow peer. Fast ones finish within seconds.
	limit = 60 * time.Second
	// bucketDelay is about the time that a cloud's bucket takes to its first byte.
	bucketDelay = 30 * time.Millisecond
)

// Workloads returns all workloads in the order in which they are run: those
// with a shared cluster first, and those that write most data last.
func Workloads() []Config {
	return []Config{
		{
			Name: "bulk", ID: "B1", Title: "bulk, 1 KB, 12 partitions, linger 5 ms", Kind: KindProduce, Nodes: 3, Partitions: 12,
			Records: 2_000_000, Warm: 200_000, RecordBytes: kilobyteRecord, Linger: 5 * time.Millisecond, Limit: limit,
		},
		{
			Name: "bulk-small", ID: "B1s", Title: "bulk, 100 B, 12 partitions, linger 5 ms", Kind: KindProduce, Nodes: 3, Partitions: 12,
			Records: 10_000_000, Warm: 1_000_000, RecordBytes: 100, Linger: 5 * time.Millisecond, Limit: limit,
		},
		{
			Name: "small-batches", ID: "B1j", Title: "bulk, 1 KB, in batches of 16 KB as Java sends them by default", Kind: KindProduce, Nodes: 3, Partitions: 12,
			Records: 1_000_000, Warm: 200_000, RecordBytes: kilobyteRecord, BatchBytes: 16 << 10, Linger: 5 * time.Millisecond, Limit: limit / 3,
		},
		{
			Name: "no-linger", ID: "B3", Title: "no linger, 64 outstanding, 1 KB", Kind: KindProduce, Nodes: 3, Partitions: 12,
			Records: 150_000, Warm: 20_000, RecordBytes: kilobyteRecord, Outstanding: 64, Limit: limit,
		},
		{
			Name: "one-in-flight", ID: "B4", Title: "one in flight, 1 KB", Kind: KindProduce, Nodes: 3, Partitions: 12,
			Records: 10_000, Warm: 1_000, RecordBytes: kilobyteRecord, Outstanding: 1, Limit: limit,
		},
		{
			Name: "busy-disk", ID: "B4d", Title: "one in flight, 1 KB, while another program writes to the disk", Kind: KindProduce, Nodes: 3, Partitions: 12,
			Records: 5_000, Warm: 500, RecordBytes: kilobyteRecord, Outstanding: 1, Limit: limit / 2, BusyDisk: true,
		},
		{
			Name: "steady", ID: "B5", Title: "open loop at 20 MB/s, linger 5 ms", Kind: KindProduce, Nodes: 3, Partitions: 12,
			Records: 240_000, Warm: 40_000, RecordBytes: 1000, Linger: 5 * time.Millisecond, Rate: 20_000,
		},
		{
			Name: "end-to-end", ID: "B5e", Title: "open loop at 20 MB/s with a tailing consumer", Kind: KindTail, Nodes: 3, Partitions: 12,
			Records: 240_000, Warm: 40_000, RecordBytes: 1000, Linger: 5 * time.Millisecond, Rate: 20_000, Clients: 1,
		},
		{
			Name: "fan-out", ID: "B5f", Title: "open loop at 2 MB/s with 20 tailing consumers", Kind: KindTail, Nodes: 3, Partitions: 12,
			Records: 24_000, Warm: 4_000, RecordBytes: 1000, Linger: 5 * time.Millisecond, Rate: 2_000, Clients: 20,
		},
		{
			Name: "transactions", ID: "B16", Title: "transactions of 100 records, 1 KB, one after the other; latency from begin to commit", Kind: KindTransaction, Nodes: 3, Partitions: 12,
			Records: 200_000, Warm: 20_000, RecordBytes: kilobyteRecord, Transaction: 100, Limit: limit / 3,
		},
		{
			Name: "commits", ID: "B32", Title: "32 groups each commit the offsets of 12 partitions, one commit after the other", Kind: KindCommit, Nodes: 3, Partitions: 12,
			Records: 100_000, Warm: 10_000, Clients: 32, Limit: limit / 3,
		},
		{
			Name: "keyed", ID: "B6", Title: "10 k keys over 100 partitions", Kind: KindProduce, Nodes: 3, Partitions: 100,
			Records: 1_000_000, Warm: 200_000, RecordBytes: kilobyteRecord, Keys: 10_000, Linger: 5 * time.Millisecond, Limit: limit,
		},
		{
			Name: "queue", ID: "B22", Title: "1 KB messages are sent, delivered to 16 workers and acknowledged", Kind: KindQueue, Nodes: 3, Partitions: 12,
			Records: 1_000_000, Warm: 500_000, RecordBytes: kilobyteRecord, Linger: 5 * time.Millisecond, Clients: 16, Limit: limit / 3,
		},
		{
			Name: "catch-up", ID: "B12", Title: "catch-up read of 4 GB: memory, disk, beside a producer", Kind: KindCatchUp, Nodes: 3, Partitions: 12,
			RecordBytes: kilobyteRecord, Linger: 5 * time.Millisecond, Rate: 20_000, DataBytes: 4e9,
		},
		{
			Name: "appends", ID: "B13", Title: "conditional appends, 64 clients, 100 k streams", Kind: KindAppend, Nodes: 3, Partitions: 12,
			Records: 200_000, Warm: 20_000, RecordBytes: 300, Keys: 100_000, Clients: 64,
		},
		{
			Name: "compaction", ID: "B15", Title: "10 M updates of 100 k keys are compacted beside a producer", Kind: KindCompact, Nodes: 3, Partitions: 12,
			RecordBytes: kilobyteRecord, Keys: 100_000, Linger: 5 * time.Millisecond, Rate: 1000, DataBytes: 10_240_000_000, Limit: 10 * limit,
			Pairs: 3, // A turn takes minutes.
		},
		{
			Name: "relocation", ID: "B15r", Title: "a producer while records and events leave mostly dead segments", Kind: KindRelocation, Nodes: 3, Partitions: 12,
			RecordBytes: kilobyteRecord, Keys: 100_000, Linger: 5 * time.Millisecond, Rate: 1000, DataBytes: 1_024_000_000, Limit: 15 * limit,
			Pairs: 1, // A turn takes minutes.
		},
		{
			Name: "partitions-1000", ID: "B7", Title: "100 k keys over 1,000 partitions", Kind: KindProduce, Nodes: 3, Partitions: 1000,
			Records: 1_000_000, Warm: 600_000, RecordBytes: kilobyteRecord, Keys: 100_000, Linger: 5 * time.Millisecond, Limit: limit / 2,
		},
		{
			Name: "partitions-5000", ID: "B7w", Title: "100 k keys over 5,000 partitions", Kind: KindProduce, Nodes: 3, Partitions: 5000,
			Records: 1_000_000, RecordBytes: kilobyteRecord, Keys: 100_000, Linger: 5 * time.Millisecond, Limit: limit / 3,
		},
		{
			Name: "memory", ID: "B8", Title: "memory: idle, after bulk, 5,000 loaded partitions", Kind: KindMemory, Nodes: 3, Partitions: 5000,
			Records: 2_000_000, RecordBytes: kilobyteRecord, Keys: 100_000, Linger: 5 * time.Millisecond, Limit: limit / 3,
			Pairs: 2, // A turn takes minutes, and memory hardly differs between turns.
		},
		{Name: "start", ID: "B9", Title: "start to first acknowledgement, one node and three", Kind: KindStart, Nodes: 3, Partitions: 1, Trials: 1},
		{Name: "failover", ID: "B10", Title: "kill -9 and SIGSTOP of a leader", Kind: KindFault, Nodes: 3, Partitions: 12, Trials: 4, PeerTrials: 1},
		{
			Name: "distance", ID: "B30", Title: "2,500 small writes/s from 50 producers, with the nodes 60 ms apart", Kind: KindDistance, Nodes: 3, Partitions: 12,
			Records: 25_000, Warm: 7_500, RecordBytes: 200, Keys: 1_000, Rate: 2_500, Clients: 50, Delay: 60 * time.Millisecond, Pairs: 3,
		},
		{
			Name: "mixed-reads", ID: "B12m", Title: "reads of two small topics and a busy one that were written together", Kind: KindMixed, Nodes: 3, Partitions: 12,
			RecordBytes: kilobyteRecord, DataBytes: 25_000 * clicksPerWrite * kilobyteRecord, Limit: 50 * time.Second,
		},
		{
			Name: "subscribers", ID: "B17", Title: "5,000 idle subscribers; delivery to a live one after the acknowledgement", Kind: KindSubscribe, Nodes: 3, Partitions: 1,
			Records: 2_000, Warm: 20, RecordBytes: 300, Clients: 5_000, Limit: limit / 2,
		},
		{
			Name: "orders", ID: "B19", Title: "8,000 orders through the shop, then the rebuild of each service", Kind: KindOrders, Nodes: 3,
			Records: 8_000, Warm: 200, Keys: 1_000, Outstanding: 1_024,
		},
		{
			Name: "light-orders", ID: "B19l", Title: "20 orders/s through the whole shop", Kind: KindOrders, Nodes: 3,
			Warm: 200, Keys: 1_000, Outstanding: 1_024, Rate: 20, Limit: 10 * time.Second,
		},
		{
			Name: "saga", ID: "B33", Title: "an order saga with two external calls, at 20 orders/s and at full load", Kind: KindSaga, Nodes: 3,
			Records: 20_000, Warm: 1_000, Keys: 500, Outstanding: 256, Rate: 20, Limit: 10 * time.Second,
		},
		{
			Name: "scaling", ID: "B20", Title: "1 and 3 payment instances with a slow provider; join and kill -9", Kind: KindScaling, Nodes: 3,
			Records: 10 * paymentCalls, Warm: 30, Keys: 1_000, Outstanding: 1_024, Delay: time.Second, Rate: 40, Limit: 2 * time.Second,
		},
		{
			Name: "scaling-state", ID: "B20s", Title: "commands and inputs on 1, 3 and 6 instances of a divided entity", Kind: KindDivided, Nodes: 3,
			Records: 20_000, Keys: 2_000, Outstanding: orderRequests,
		},
		{
			Name: "scaling-history", ID: "B20h", Title: "a divided entity starts with an empty disk on 200,000 and 2 million events", Kind: KindEmptyDisk, Nodes: 1,
			Records: 2_000_000, Trials: 3,
		},
		{
			Name: "outage", ID: "B21", Title: "payment is down for 60 s at 100 orders/s", Kind: KindOutage, Nodes: 3,
			Warm: 100, Keys: 1_000, Outstanding: 1_024, Rate: 100, Limit: time.Minute,
		},
		{
			Name: "continuous-backup", ID: "B25", Title: "open loop at 20 MB/s, without and with a continuous backup", Kind: KindContinuous, Nodes: 3, Partitions: 12,
			Records: 240_000, Warm: 40_000, RecordBytes: 1000, Linger: 5 * time.Millisecond, Rate: 20_000, Pairs: 3,
		},
		{
			Name: "tiering", ID: "B26", Title: "open loop at 20 MB/s, without and with uploads to a bucket", Kind: KindTiering, Nodes: 3, Partitions: 12,
			Records: 240_000, Warm: 40_000, RecordBytes: 1000, Linger: 5 * time.Millisecond, Rate: 20_000, Delay: bucketDelay,
		},
		{
			Name: "cold-stream", ID: "B27", Title: "streams of 20 events, each in another object of a bucket", Kind: KindColdStream, Nodes: 3, Partitions: 1,
			RecordBytes: 1000, Keys: 1_000, Linger: 5 * time.Millisecond, Trials: 5, Delay: bucketDelay, Pairs: 3,
		},
		{
			Name: "cold-replay", ID: "B28", Title: "replay of 0.4 and 4 GB from a bucket, beside a plain download", Kind: KindColdReplay, Nodes: 3, Partitions: 12,
			RecordBytes: 1000, Linger: 5 * time.Millisecond, DataBytes: 4e9, Clients: 16, Delay: bucketDelay, Pairs: 3,
		},
		{
			Name: "fleet", ID: "B31", Title: "120 producers and 60 groups on 30 topics, with compressed JSON over TLS", Kind: KindFleet, Nodes: 3, Partitions: 6,
			Records: 30_000, Warm: 10_000, Rate: 2_000, Clients: 120, Linger: 5 * time.Millisecond, Pairs: 3,
		},
		{
			Name: "link", ID: "B29", Title: "stela link copies 0.15 and 1.5 GB from Kafka, beside MirrorMaker 2", Kind: KindLink, Nodes: 3, Partitions: 12,
			RecordBytes: 1000, Linger: 5 * time.Millisecond, DataBytes: 15e8, Pairs: 3,
		},
		{
			Name: "backup", ID: "B24", Title: "backup and restore of 0.5 and 2 GB, beside cp", Kind: KindBackup, Nodes: 1, Partitions: 12,
			RecordBytes: 1000, Linger: 5 * time.Millisecond, DataBytes: 2e9, Pairs: 3,
		},
		{
			Name: "large-store", ID: "B18", Title: "pages of streams and tag conditions, up to 10 M streams", Kind: KindLargeStore, Nodes: 3, Partitions: 1,
			Records: 10_000, Warm: 2_000, RecordBytes: 300, Keys: 100_000, Streams: 10_000_000, Clients: 64, Linger: 5 * time.Millisecond,
			Trials: 6, Pairs: 1, // A turn takes minutes.
		},
		{
			Name: "queue-backlog", ID: "B23", Title: "16 workers drain a queue before and after it grows by 10 M messages", Kind: KindBacklog, Nodes: 3, Partitions: 12,
			Records: 500_000, Warm: 100_000, RecordBytes: kilobyteRecord, Linger: 5 * time.Millisecond, Clients: 16, DataBytes: 10_240_000_000,
			Pairs: 3, // A turn takes minutes.
		},
		{
			Name: "recovery", ID: "B11", Title: "all killed with much on disk, start to first acknowledgement", Kind: KindRecovery, Nodes: 3, Partitions: 12,
			RecordBytes: kilobyteRecord, Linger: 5 * time.Millisecond, DataBytes: 20e9, Trials: 5, Pairs: 1,
		},
		{
			Name: "interfaces", ID: "B35", Title: "CPU time of each feature through each interface, at two sizes", Kind: KindInterfaces, Nodes: 1,
			Records: 100_000, Seed: 1, Trials: 3, Pairs: 1, // A turn takes minutes.
		},
		{Name: "counts", ID: "B14", Title: "counts that noise cannot touch; runs in make ci", Kind: KindElsewhere},
	}
}

// isNamed reports whether name is the workload's name or an alias.
func (c Config) isNamed(name string) bool {
	return strings.EqualFold(name, c.Name) || strings.EqualFold(name, c.ID)
}

// workloadNamed returns the workload with a name or alias. An unknown workload has only that name.
func workloadNamed(name string) Config {
	for _, config := range Workloads() {
		if config.isNamed(name) {
			return config
		}
	}
	return Config{Name: name, ID: name}
}

// WorkloadsNamed returns the workloads with these names or aliases, in the order of Workloads. "all"
// selects all workloads, and B7 also selects B7w.
func WorkloadsNamed(ids []string) ([]Config, error) {
	known := Workloads()
	chosen := make([]bool, len(known))
	for _, id := range ids {
		found := false
		for i, config := range known {
			wide := strings.EqualFold(id, "B7") && config.ID == "B7w"
			if config.isNamed(id) || strings.EqualFold(id, "all") || wide {
				chosen[i], found = true, true
			}
		}
		if !found {
			return nil, fmt.Errorf("no workload %q", id)
		}
	}
	var named []Config
	for i, config := range known {
		if chosen[i] {
			named = append(named, config)
		}
	}
	return named, nil
}

// quickShare is the divisor for the size of a workload in quick runs.
const quickShare = 10

// turnsPerPeer returns the number of turns of each peer, at most pairs.
func (c Config) turnsPerPeer(pairs int) int {
	if c.Pairs > 0 {
		return min(c.Pairs, pairs)
	}
	return pairs
}

// trials returns the number of trials in one run of a system.
func (c Config) trials(system string) int {
	if c.PeerTrials > 0 && system != systemStela {
		return c.PeerTrials
	}
	return c.Trials
}

// Quick returns a smaller workload that takes only seconds. It is not good for measurements.
func (c Config) Quick() Config {
	c.Records /= quickShare
	c.Streams /= quickShare
	c.Warm /= quickShare
	if !c.sized {
		c.DataBytes /= quickShare
	}
	c.Limit /= quickShare / 2
	c.Trials = min(c.Trials, 2)
	return c
}

// WithPrefill returns the workload with another value for DataBytes, which Quick does not change.
func (c Config) WithPrefill(bytes int64) Config {
	c.DataBytes, c.sized = bytes, true
	return c
}
