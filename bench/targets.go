package bench

import (
	"cmp"
	"fmt"
	"math"
)

// A target is a limit for one of Stela's figures, either absolute or relative to another figure.
type target struct {
	workload        string
	part            string
	figure          string
	what            string // description of the figure in the table
	peer            string // relative to the figure of this peer; "" for none
	peerPart        string // that peer's part, if it differs
	of              string // relative to this figure of the same run; "" for none
	base            string // relative to the same figure of this workload; "" for none
	worst           bool   // for the largest value instead of the median
	smallerIsBetter bool
	limit           float64 // must be met; 0 for none
	orDiskShare     float64 // a FigureDiskShare that is accepted instead of the limit; 0 for none
	goal            float64 // is better than the limit; 0 for none
}

const (
	peerStela     = "stela"
	peerOneShard  = "stela-1-shard"
	peerSpread    = "stela-spread"
	peerBaseline  = "stela-baseline"
	peerKafka     = "kafka"
	peerKafkaSync = "kafka-sync"
	peerNATS      = "nats"
	peerNATSSync  = "nats-sync"
	peerPostgres  = "postgres"
	peerRabbitMQ  = "rabbitmq"
)

// targets returns all targets. A figure that depends on the machine's speed or size has only relative ones.
func targets() []target {
	return []target{
		{workload: "bulk", figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 2.3, goal: 3},
		{workload: "bulk", figure: FigureThroughput, what: "MB/s", peer: peerKafkaSync, limit: 2.6, goal: 3.8},
		{workload: "bulk", figure: FigureThroughput, what: "MB/s", peer: peerBaseline, limit: 1, goal: 1.25},
		{workload: "bulk-small", figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 1.2, goal: 1.5},
		{workload: "no-linger", figure: FigureRate, what: "records/s", peer: peerKafka, limit: 5, goal: 7},
		{workload: "no-linger", figure: FigureRate, what: "records/s", peer: peerNATSSync, limit: 2},
		{workload: "no-linger", figure: FigureRate, what: "records/s", peer: peerBaseline, limit: 1, goal: 1.25},
		{workload: "no-linger", figure: FigureServerRecordCPU, what: "nodes' CPU/record", peer: peerBaseline, smallerIsBetter: true, limit: 0.75, goal: 0.5},
		{workload: "one-in-flight", figure: FigureP50, what: "p50", peer: peerBaseline, smallerIsBetter: true, limit: 1},
		{workload: "one-in-flight", figure: FigureP50, what: "p50", peer: peerKafka, smallerIsBetter: true, limit: 0.8, goal: 0.5},
		{workload: "one-in-flight", figure: FigureP99, what: "p99", peer: peerKafka, smallerIsBetter: true, goal: 1},
		{workload: "one-in-flight", figure: FigureP99, what: "p99 / that of three bare syncs at once", of: FigureSyncP99},
		{workload: "one-in-flight", figure: FigureP999, what: "p99.9", peer: peerKafka, smallerIsBetter: true, limit: 0.7},
		{workload: "busy-disk", figure: FigureP99, what: "p99", peer: peerKafka, smallerIsBetter: true, limit: 1.2, goal: 0.5},
		{workload: "steady", figure: FigureP99, what: "p99", peer: peerKafka, smallerIsBetter: true, limit: 0.65, goal: 0.5},
		{workload: "steady", figure: FigureP999, what: "p99.9", peer: peerKafka, smallerIsBetter: true, limit: 0.4, goal: 0.25},
		{workload: "end-to-end", figure: FigureEndToEndP99, what: "end-to-end p99", peer: peerKafka, smallerIsBetter: true, limit: 0.8, goal: 0.5},
		{workload: "keyed", figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 1.5, goal: 2},
		{workload: "partitions-1000", figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 5},
		{workload: "partitions-5000", figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 120},
		{workload: "partitions-5000", figure: FigureThroughput, what: "MB/s of bulk", base: "bulk", limit: 0.4, goal: 0.7},
		{workload: "partitions-5000", figure: FigureServerCPU, what: "nodes' CPU/GB", peer: peerBaseline, smallerIsBetter: true, limit: 1, goal: 0.5},
		{workload: "memory", part: partIdle, figure: FigureIdleMemory, what: "MB", smallerIsBetter: true, limit: 40, goal: 25},
		{workload: "failover", part: partKill, figure: FigureGap, what: "median, s", smallerIsBetter: true, limit: 0.4, goal: 0.1},
		{workload: "failover", part: partKill, figure: FigureGap, what: "worst, s", worst: true, smallerIsBetter: true, limit: 1.8, goal: 1.0},
		{workload: "failover", part: partStop, figure: FigureGap, what: "median, s", smallerIsBetter: true, limit: 1.0},
		{workload: "failover", part: partStop, figure: FigureGap, what: "worst, s", worst: true, smallerIsBetter: true, limit: 1.8, goal: 1.0},
		{workload: "catch-up", part: partMemory, figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 1, goal: 1.3},
		{workload: "catch-up", part: partCold, figure: FigureThroughput, what: "MB/s of the disk's", of: FigureColdDisk, limit: 0.9},
		{workload: "catch-up", part: partCold, figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 1, goal: 1.3},
		{workload: "catch-up", part: partProducing, figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 1, orDiskShare: 0.8, goal: 1.5},
		{workload: "catch-up", part: partProducing, figure: FigureP99, what: "p99", peer: peerKafka, smallerIsBetter: true, limit: 1},
		{workload: "mixed-reads", part: partWrites, figure: FigureWriteRatio, what: "B/B", smallerIsBetter: true, limit: 1.3, goal: 1.1},
		{workload: "mixed-reads", part: partSmallCold, figure: FigureReadRatio, what: "bytes read / fetched", smallerIsBetter: true, limit: 2},
		{workload: "mixed-reads", part: partSmallCold, figure: FigureReads, what: "disk reads", smallerIsBetter: true, limit: 1500},
		{workload: "mixed-reads", part: partSmallCold, figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 0.5, goal: 1},
		{workload: "mixed-reads", part: partEventsCold, figure: FigureReadRatio, what: "bytes read / fetched", smallerIsBetter: true, limit: 2},
		{workload: "mixed-reads", part: partEventsCold, figure: FigureReads, what: "disk reads", smallerIsBetter: true, limit: 1500},
		{workload: "mixed-reads", part: partEventsCold, figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 0.5, goal: 1},
		{workload: "mixed-reads", part: partOnePartition, figure: FigureReadRatio, what: "bytes read / fetched", smallerIsBetter: true, limit: 2.5, goal: 1.2},
		{workload: "mixed-reads", part: partOnePartition, figure: FigureThroughput, what: "MB/s", peer: peerKafka, goal: 1},
		{workload: "mixed-reads", part: partGroup, figure: FigureThroughput, what: "MB/s", peer: peerKafka},
		{workload: "mixed-reads", part: partFourReaders, figure: FigureServerCPU, what: "nodes' CPU/GB", peer: peerBaseline, smallerIsBetter: true, limit: 0.7},
		{workload: "mixed-reads", part: partFourReaders, figure: FigureServerCPU, what: "nodes' CPU/GB", peer: peerKafka, smallerIsBetter: true, goal: 1},
		{workload: "appends", figure: FigureServerRecordCPU, what: "nodes' CPU/append", peer: peerBaseline, smallerIsBetter: true, limit: 0.75, goal: 0.5},
		{workload: "appends", figure: FigureRate, what: "appends/s", peer: peerNATSSync, limit: 3, goal: 5},
		{workload: "appends", figure: FigureRate, what: "appends/s", peer: peerPostgres, limit: 2.5, goal: 5},
		{workload: "appends", part: partReplay, figure: FigureRate, what: "events/s", peer: peerNATS, limit: 1.5},
		{workload: "appends", part: partReplay, figure: FigureRate, what: "events/s", peer: peerPostgres, goal: 1},
		{workload: "appends", part: partGoClient, figure: FigureRecordCPU, what: "CPU/event of nodes and client", peer: peerBaseline, peerPart: partFranzGo, smallerIsBetter: true, limit: 0.6},
		{workload: "appends", part: partFranzGo, figure: FigureRecordCPU, what: "CPU/event of nodes and client", peer: peerBaseline},
		{workload: "appends", part: partGoClient, figure: FigureRate, what: "events/s", peer: peerPostgres, peerPart: partReplay, goal: 2},
		{workload: "compaction", figure: FigureShrinkTime, what: "time", peer: peerKafka, smallerIsBetter: true, limit: 3, goal: 1},
		{workload: "compaction", figure: FigureP99, what: "producer's p99", peer: peerKafka, smallerIsBetter: true, limit: 1},
		{workload: "compaction", figure: FigureSizeRatio, what: "size of the live data", smallerIsBetter: true, limit: 1.5},
		{workload: "relocation", figure: FigureSizeRatio, what: "size of the live data", smallerIsBetter: true, limit: 1.5},
		{workload: "subscribers", part: partIdle, figure: FigureAddedMemory, what: "MB added", smallerIsBetter: true, limit: 100},
		{workload: "large-store", part: partManyStreams, figure: FigurePageRatio, what: "p50 / few streams", smallerIsBetter: true, limit: 2},
		{workload: "large-store", part: sizeEmpty + wayRecent, figure: FigurePlainRatio, what: "rate / version", limit: 0.5},
		{workload: "large-store", part: sizeEmpty + wayUnique, figure: FigurePlainRatio, what: "rate / version", limit: 0.5},
		{workload: "large-store", part: sizeFull + wayRecent, figure: FigurePlainRatio, what: "rate / version", limit: 0.5},
		{workload: "large-store", part: sizeFull + wayUnique, figure: FigurePlainRatio, what: "rate / version", limit: 0.5},
		{workload: "orders", figure: FigureOrderCPU, what: "CPU-s/1,000 orders", peer: peerBaseline, smallerIsBetter: true, limit: 1},
		{workload: "orders", figure: FigureOrderRate, what: "orders/s", peer: peerBaseline, limit: 1},
		{workload: "orders", part: partSlowestRebuild, figure: FigureRebuildRate, what: "events/s", peer: peerBaseline, limit: 1},
		{workload: "light-orders", figure: FigureOrderCPU, what: "CPU-s/1,000 orders", peer: peerBaseline, smallerIsBetter: true, limit: 0.6, goal: 0.25},
		{workload: "scaling", part: partThreeInstances, figure: FigureSpeedup, what: "rate / 1 instance", limit: 2.5, goal: 3},
		{workload: "scaling-state", part: partOn(partCommands, 6), figure: FigureInstanceRatio, what: "CPU / 1 instance", smallerIsBetter: true, limit: 0.5, goal: 0.25},
		{workload: "scaling-state", part: partOn(partCommands, 6), figure: FigureNodesRatio, what: "nodes' CPU / 1 instance", smallerIsBetter: true, limit: 2.5, goal: 1.3},
		{workload: "scaling-state", part: partOn(partInputs, 6), figure: FigureInstanceRatio, what: "CPU / 1 instance", smallerIsBetter: true, limit: 0.5, goal: 0.25},
		{workload: "scaling-state", part: partOn(partInputs, 6), figure: FigureNodesRatio, what: "nodes' CPU / 1 instance", smallerIsBetter: true, limit: 2.5, goal: 1.3},
		{workload: "scaling-history", part: partOn(partState, 6), figure: FigureStateRatio, what: "disk / 1 instance", smallerIsBetter: true, limit: 0.45, goal: 0.35},
		{workload: "scaling-history", part: partLongHistory, figure: FigureFirstRatio, what: "against the short history", smallerIsBetter: true, limit: 1.5, goal: 1},
		{workload: "scaling", part: partJoin, figure: FigureTakeover, what: "worst, s", worst: true, smallerIsBetter: true, limit: 5},
		{workload: "scaling", part: partKill, figure: FigureTakeover, what: "worst, s", worst: true, smallerIsBetter: true, limit: 5},
		{workload: "outage", figure: FigureSent, what: "orders sent / accepted, worst", of: FigureAccepted, worst: true, smallerIsBetter: true, limit: 1},
		{workload: "outage", figure: FigureBacklog, what: "backlog gone, s", smallerIsBetter: true, limit: 15},
		{workload: "queue", figure: FigureRate, what: "messages/s", peer: peerRabbitMQ, limit: 3, goal: 10},
		{workload: "queue", figure: FigureRate, what: "messages/s", peer: peerKafkaSync, limit: 1.5},
		{workload: "queue", figure: FigureRate, what: "messages/s", peer: peerKafka, goal: 1.5},
		{workload: "queue-backlog", part: partLargeBacklog, figure: FigureAddedMemory, what: "MB added", smallerIsBetter: true, limit: 50},
		{workload: "queue-backlog", part: partLargeBacklog, figure: FigureDrainRatio, what: "rate / small backlog", limit: 0.8},
		{workload: "link", part: partLink, figure: FigureThroughput, what: "MB/s", peer: peerStela, peerPart: partMirror, limit: 1.5, goal: 3},
		{workload: "link", part: partLink, figure: FigureCopierCPU, what: "copier's CPU/GB", peer: peerStela, peerPart: partMirror, smallerIsBetter: true, limit: 0.5},
		{workload: "link", part: partLink, figure: FigureCopierMemory, what: "memory", peer: peerStela, peerPart: partSmallLink, smallerIsBetter: true, limit: 1.2},
		{workload: "link", part: partPromote, figure: FigureReady, what: "s", smallerIsBetter: true, limit: 5, goal: 1},
		{workload: "backup", part: sizeLarge + wayBackup, figure: FigureThroughput, what: "MB/s", peer: peerStela, peerPart: sizeLarge + wayCopy, limit: 0.5},
		{workload: "backup", part: sizeLarge + wayRestore, figure: FigureThroughput, what: "MB/s", peer: peerStela, peerPart: sizeLarge + wayCopy, limit: 0.5},
		{workload: "backup", part: sizeLarge + wayBackup, figure: FigureCopyMemory, what: "memory", peer: peerStela, peerPart: sizeSmall + wayBackup, smallerIsBetter: true, limit: 1.25},
		{workload: "backup", part: sizeLarge + wayRestore, figure: FigureCopyMemory, what: "memory", peer: peerStela, peerPart: sizeSmall + wayRestore, smallerIsBetter: true, limit: 1.25},
		{workload: "continuous-backup", part: partWithBackup, figure: FigureP99, what: "p99", peer: peerStela, peerPart: partWithoutBackup, smallerIsBetter: true, goal: 1.5},
		{workload: "continuous-backup", part: partWithBackup, figure: FigureServerCPU, what: "nodes' CPU/GB", peer: peerStela, peerPart: partWithoutBackup},
		{workload: "tiering", part: partUploading, figure: FigureP99, what: "p99", peer: peerKafka, peerPart: partWithoutTier, smallerIsBetter: true, limit: 1},
		{workload: "tiering", part: partUploading, figure: FigureP99, what: "p99", peer: peerStela, peerPart: partWithoutTier, smallerIsBetter: true, goal: 1.5},
		{workload: "cold-stream", figure: FigureRoundTrips, what: "round trips", smallerIsBetter: true, limit: 4, goal: 2},
		{workload: "cold-replay", part: sizeLarge + partReplay, figure: FigureThroughput, what: "MB/s", peer: peerStela, peerPart: sizeLarge + partDownload, limit: 0.6, goal: 0.9},
		{workload: "cold-replay", part: sizeLarge + partReplay, figure: FigurePeakMemory, what: "memory", peer: peerStela, peerPart: sizeSmall + partReplay, smallerIsBetter: true, limit: 1.2},
	}
}

// measure returns the values to compare with the target, or false if there are none.
func (t target) measure(rows []*row) (summaryStats, bool) {
	own := findRow(rows, t.workload, t.part, peerStela)
	if own == nil {
		return summaryStats{}, false
	}
	values := own.values(t.figure)
	switch {
	case t.peer != "":
		base := findRow(rows, t.workload, cmp.Or(t.peerPart, t.part), t.peer)
		if base == nil {
			return summaryStats{}, false
		}
		values = own.ratios(t.figure, base)
	case t.base != "":
		base := findRow(rows, t.base, t.part, peerStela)
		if base == nil {
			return summaryStats{}, false
		}
		values = own.ratios(t.figure, base)
	case t.of != "":
		values = values[:0]
		for _, result := range own.results {
			if of := result.Figures[t.of]; of > 0 {
				values = append(values, result.Figures[t.figure]/of)
			}
		}
	}
	s := newSummaryStats(values)
	return s, s.count > 0
}

// verdict says whether the target is met.
func (t target) verdict(s summaryStats, rows []*row) string {
	value := s.median
	if t.worst {
		value = s.max
	}
	met := func(wanted float64) bool {
		return t.smallerIsBetter && value <= wanted || !t.smallerIsBetter && value >= wanted
	}
	switch {
	case t.limit == 0 && t.goal == 0:
		return "reported"
	case t.limit > 0 && !met(t.limit):
		share, _ := target{workload: t.workload, part: t.part, figure: FigureDiskShare}.measure(rows)
		if t.orDiskShare > 0 && share.median >= t.orDiskShare {
			return "met only by " + formatRatio(share.median) + " of what the disk has left"
		}
		return fmt.Sprintf("**missed** by %s %%", number(100*math.Abs(value/t.limit-1)))
	case t.goal > 0 && met(t.goal):
		return "goal reached"
	case t.limit == 0:
		return "goal not reached"
	}
	return "met"
}

func (t target) isRatio() bool { return t.peer != "" || t.of != "" || t.base != "" }

// formatLimit formats a limit or goal, as a ratio if the target is relative.
func (t target) formatLimit(limit float64) string {
	if limit == 0 {
		return ""
	}
	sign := "≥ "
	if t.smallerIsBetter {
		sign = "≤ "
	}
	if t.isRatio() {
		return sign + formatRatio(limit)
	}
	return sign + number(limit)
}

func formatRatio(x float64) string { return number(x) + "x" }
