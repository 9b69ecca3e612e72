package bench

import (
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
	of              string // relative to this figure of the same run; "" for none
	base            string // relative to the same figure of this workload; "" for none
	worst           bool   // for the largest value instead of the median
	smallerIsBetter bool
	limit           float64 // must be met; 0 for none
	goal            float64 // is better than the limit; 0 for none
}

const (
	peerStela     = "stela"
	peerBaseline  = "stela-baseline"
	peerKafka     = "kafka"
	peerKafkaSync = "kafka-sync"
	peerNATS      = "nats"
	peerNATSSync  = "nats-sync"
	peerPostgres  = "postgres"
)

// targets returns all targets.
func targets() []target {
	return []target{
		{workload: "B1", figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 2.3, goal: 3},
		{workload: "B1", figure: FigureThroughput, what: "MB/s", peer: peerKafkaSync, limit: 2.6, goal: 3.8},
		{workload: "B1", figure: FigureMachineCPU, what: "CPU-s/GB", smallerIsBetter: true, limit: 3.2, goal: 2.7},
		{workload: "B1s", figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 1.2, goal: 1.5},
		{workload: "B3", figure: FigureRate, what: "records/s", peer: peerKafka, limit: 5, goal: 7},
		{workload: "B3", figure: FigureRate, what: "records/s", peer: peerNATSSync, limit: 2},
		{workload: "B4", figure: FigureP50, what: "p50", peer: peerKafka, smallerIsBetter: true, limit: 0.8, goal: 0.5},
		{workload: "B4", figure: FigureP99, what: "p99", peer: peerKafka, smallerIsBetter: true, limit: 0.7, goal: 0.5},
		{workload: "B4", figure: FigureP999, what: "p99.9", peer: peerKafka, smallerIsBetter: true, limit: 0.7},
		{workload: "B4d", figure: FigureP99, what: "p99", peer: peerKafka, smallerIsBetter: true, limit: 1.2, goal: 0.5},
		{workload: "B5", figure: FigureP99, what: "p99", peer: peerKafka, smallerIsBetter: true, limit: 0.65, goal: 0.5},
		{workload: "B5", figure: FigureP999, what: "p99.9", peer: peerKafka, smallerIsBetter: true, limit: 0.4, goal: 0.25},
		{workload: "B5e", figure: FigureEndToEndP99, what: "end-to-end p99", peer: peerKafka, smallerIsBetter: true, limit: 0.8, goal: 0.5},
		{workload: "B6", figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 1.5, goal: 2},
		{workload: "B7", figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 5},
		{workload: "B7", figure: FigureReady, what: "usable, s", smallerIsBetter: true, limit: 0.5, goal: 0.2},
		{workload: "B7w", figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 120},
		{workload: "B7w", figure: FigureThroughput, what: "MB/s of B1", base: "B1", limit: 0.4, goal: 0.7},
		{workload: "B7w", figure: FigureReady, what: "usable, s", smallerIsBetter: true, limit: 1.0, goal: 0.2},
		{workload: "B8", part: partIdle, figure: FigureIdleMemory, what: "MB", smallerIsBetter: true, limit: 40, goal: 25},
		{workload: "B8", part: partBulk, figure: FigureLoadedMemory, what: "MB", smallerIsBetter: true, limit: 256, goal: 160},
		{workload: "B8", part: partMany, figure: FigureLoadedMemory, what: "MB", smallerIsBetter: true, limit: 300, goal: 200},
		{workload: "B9", part: partOneNode, figure: FigureReady, what: "s", smallerIsBetter: true, limit: 0.15, goal: 0.08},
		{workload: "B9", part: partThreeNodes, figure: FigureReady, what: "s", smallerIsBetter: true, limit: 0.8, goal: 0.6},
		{workload: "B10", part: partKill, figure: FigureGap, what: "median, s", smallerIsBetter: true, limit: 0.4, goal: 0.1},
		{workload: "B10", part: partKill, figure: FigureGap, what: "worst, s", worst: true, smallerIsBetter: true, limit: 1.8, goal: 1.0},
		{workload: "B10", part: partStop, figure: FigureGap, what: "median, s", smallerIsBetter: true, limit: 1.0},
		{workload: "B10", part: partStop, figure: FigureGap, what: "worst, s", worst: true, smallerIsBetter: true, limit: 1.8, goal: 1.0},
		{workload: "B11", figure: FigureReady, what: "s", smallerIsBetter: true, limit: 1.5, goal: 1},
		{workload: "B12", part: partMemory, figure: FigureThroughput, what: "MB/s", peer: peerKafka, limit: 1, goal: 1.3},
		{workload: "B12", part: partCold, figure: FigureThroughput, what: "MB/s of the disk's", of: FigureColdDisk, limit: 0.9},
		{workload: "B12", part: partProducing, figure: FigureDisturbed, what: "p99 of its quiet value", smallerIsBetter: true, limit: 1.5, goal: 1.2},
		{workload: "B13", figure: FigureRate, what: "appends/s", limit: 45_000, goal: 80_000},
		{workload: "B13", figure: FigureRate, what: "appends/s", peer: peerNATSSync, limit: 3},
		{workload: "B13", figure: FigureRate, what: "appends/s", peer: peerPostgres, limit: 2.5},
		{workload: "B13", part: partReplay, figure: FigureRate, what: "events/s", peer: peerNATS, limit: 1.5},
		{workload: "B13", part: partReplay, figure: FigureRate, what: "events/s", peer: peerPostgres, goal: 1},
		{workload: "B15", figure: FigureSizeRatio, what: "size of the live data", smallerIsBetter: true, limit: 1.5},
		{workload: "B15", figure: FigureDisturbed, what: "p99 of its quiet value", smallerIsBetter: true, limit: 1.2},
		{workload: "B15d", figure: FigureSizeRatio, what: "size of the live data", smallerIsBetter: true, limit: 1.5},
		{workload: "B15d", figure: FigureDisturbed, what: "p99 of its quiet value", smallerIsBetter: true, limit: 1.2},
		{workload: "B15r", figure: FigureSizeRatio, what: "size of the live data", smallerIsBetter: true, limit: 1.5},
		{workload: "B15r", figure: FigureDisturbed, what: "p99 of its quiet value", smallerIsBetter: true, limit: 1.2},
		{workload: "B17", part: partLeader, figure: FigureP50, what: "p50, ms", smallerIsBetter: true, goal: 2},
		{workload: "B17", part: partLeader, figure: FigureP99, what: "p99, ms", smallerIsBetter: true, goal: 10},
		{workload: "B17", part: partFollower, figure: FigureP50, what: "p50, ms", smallerIsBetter: true, goal: 2},
		{workload: "B17", part: partFollower, figure: FigureP99, what: "p99, ms", smallerIsBetter: true, goal: 10},
		{workload: "B17", part: partIdle, figure: FigureAddedMemory, what: "MB added", smallerIsBetter: true, limit: 100},
		{workload: "B18", part: partManyStreams, figure: FigurePageRatio, what: "p50 / few streams", smallerIsBetter: true, limit: 2},
		{workload: "B18", part: sizeEmpty + wayRecent, figure: FigurePlainRatio, what: "rate / version", limit: 0.5},
		{workload: "B18", part: sizeEmpty + wayUnique, figure: FigurePlainRatio, what: "rate / version", limit: 0.5},
		{workload: "B18", part: sizeFull + wayRecent, figure: FigurePlainRatio, what: "rate / version", limit: 0.5},
		{workload: "B18", part: sizeFull + wayUnique, figure: FigurePlainRatio, what: "rate / version", limit: 0.5},
		{workload: "B19", figure: FigureOrderCPU, what: "CPU-s/1,000 orders", peer: peerBaseline, smallerIsBetter: true, limit: 1.0 / 3},
		{workload: "B19", figure: FigureOrderCPU, what: "CPU-s/1,000 orders", smallerIsBetter: true, goal: 0.7},
		{workload: "B19", figure: FigureOrderRate, what: "orders/s", peer: peerBaseline, limit: 3},
		{workload: "B19", figure: FigureOrderRate, what: "orders/s", goal: 2_500},
		{workload: "B19", part: partSlowestRebuild, figure: FigureRebuildRate, what: "events/s", peer: peerBaseline, limit: 4},
		{workload: "B19", part: partSlowestRebuild, figure: FigureRebuildRate, what: "events/s", goal: 150_000},
		{workload: "B20", part: partThreeInstances, figure: FigureSpeedup, what: "rate / 1 instance", limit: 2.5, goal: 3},
		{workload: "B20", part: partJoin, figure: FigureTakeover, what: "worst, s", worst: true, smallerIsBetter: true, limit: 5},
		{workload: "B20", part: partKill, figure: FigureTakeover, what: "worst, s", worst: true, smallerIsBetter: true, limit: 5},
		{workload: "B21", figure: FigureSent, what: "orders sent / accepted, worst", of: FigureAccepted, worst: true, smallerIsBetter: true, limit: 1},
		{workload: "B21", figure: FigureBacklog, what: "backlog gone, s", smallerIsBetter: true, limit: 15},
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
		base := findRow(rows, t.workload, t.part, t.peer)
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
func (t target) verdict(s summaryStats) string {
	value := s.median
	if t.worst {
		value = s.max
	}
	met := func(wanted float64) bool {
		return t.smallerIsBetter && value <= wanted || !t.smallerIsBetter && value >= wanted
	}
	switch {
	case t.limit > 0 && !met(t.limit):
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
