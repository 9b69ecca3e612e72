package bench

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
)

// A headline is a row of the summary and its chart. The list is fixed, so a row appears
// whether Stela wins or loses it.
type headline struct {
	what            string
	workload        string
	part            string
	peerPart        string // the part of the other peers, if it differs
	figure          string
	smallerIsBetter bool
	tls             bool // The row shows each peer's variant with TLS.
}

var headlines = []headline{
	{what: "bulk writes of 1 KB, MB/s", workload: "bulk", figure: FigureThroughput},
	{what: "nodes' CPU time per GB of bulk writes, s", workload: "bulk", figure: FigureServerCPU, smallerIsBetter: true},
	{what: "writes in Java's batches of 16 KB, MB/s", workload: "small-batches", figure: FigureThroughput},
	{what: "writes to 1,000 partitions, MB/s", workload: "partitions-1000", figure: FigureThroughput},
	{what: "writes without linger, records/s", workload: "no-linger", figure: FigureRate},
	{what: "a steady 20 MB/s, p99, ms", workload: "steady", figure: FigureP99, smallerIsBetter: true},
	{what: "one record at a time, p50, ms", workload: "one-in-flight", figure: FigureP50, smallerIsBetter: true},
	{what: "one record at a time, p99, ms", workload: "one-in-flight", figure: FigureP99, smallerIsBetter: true},
	{what: "one record at a time, p99.9, ms", workload: "one-in-flight", figure: FigureP999, smallerIsBetter: true},
	{what: "the same on a busy disk, p50, ms", workload: "busy-disk", figure: FigureP50, smallerIsBetter: true},
	{what: "the same on a busy disk, p99, ms", workload: "busy-disk", figure: FigureP99, smallerIsBetter: true},
	{what: "transactions of 100 records, records/s", workload: "transactions", figure: FigureRate},
	{what: "offset commits per second", workload: "commits", figure: FigureRate},
	{what: "small writes across three regions 60 ms apart, p50, ms", workload: "distance", part: partThreeRegions, figure: FigureP50, smallerIsBetter: true},
	{what: "pause after the leader is killed, s", workload: "failover", part: partKill, figure: FigureGap, smallerIsBetter: true},
	{what: "reading what was just written, MB/s", workload: "catch-up", part: partMemory, figure: FigureThroughput},
	{what: "reading beside a producer, MB/s", workload: "catch-up", part: partProducing, figure: FigureThroughput},
	{what: "reading from a cold disk, MB/s", workload: "catch-up", part: partCold, figure: FigureThroughput},
	{what: "reading from a cold disk with TLS, MB/s", workload: "catch-up", part: partCold, figure: FigureThroughput, tls: true},
	{what: "reading a small topic beside a busy one, cold, records/s", workload: "mixed-reads", part: partSmallCold, figure: FigureRate},
	{what: "the same for an event store, records/s", workload: "mixed-reads", part: partEventsCold, figure: FigureRate},
	{what: "reading one partition of a busy topic, cold, MB/s", workload: "mixed-reads", part: partOnePartition, figure: FigureThroughput},
	{what: "a group whose members are far apart, cold, MB/s", workload: "mixed-reads", part: partGroup, figure: FigureThroughput},
	{what: "nodes' CPU time per GB for four readers, s", workload: "mixed-reads", part: partFourReaders, figure: FigureServerCPU, smallerIsBetter: true},
	{what: "four readers of a busy topic with TLS, MB/s", workload: "mixed-reads", part: partFourReaders, figure: FigureThroughput, tls: true},
	{what: "conditional appends, records/s", workload: "appends", figure: FigureRate},
	{what: "first replay (Stela with franz-go), records/s", workload: "appends", part: partReplay, figure: FigureRate},
	{what: "replay (Stela again, with its Go client), records/s", workload: "appends", part: partGoClient, peerPart: partReplay, figure: FigureRate},
	{what: "queued messages acknowledged per second", workload: "queue", figure: FigureRate},
	{what: "a saga at 20 orders/s, p50, ms", workload: "saga", part: partLightLoad, figure: FigureP50, smallerIsBetter: true},
	{what: "a saga at 20 orders/s, p99, ms", workload: "saga", part: partLightLoad, figure: FigureP99, smallerIsBetter: true},
	{what: "its CPU time per order, nodes and application, ms", workload: "saga", part: partLightLoad, figure: FigureOrderCPU, smallerIsBetter: true},
	{what: "a saga at full load, orders/s", workload: "saga", part: partFullLoad, figure: FigureOrderRate},
}

// headlinePeers are the columns of the summary. Stela is the first.
var headlinePeers = []struct{ name, title string }{
	{peerStela, "Stela"},
	{peerKafka, "Kafka"},
	{peerKafkaSync, "Kafka, sync"},
	{peerNATSSync, "NATS, sync"},
	{peerPostgres, "PostgreSQL"},
	{peerRabbitMQ, "RabbitMQ"},
	{peerRestate, "Restate"},
}

// row returns the runs of a peer, or nil.
func (h headline) row(rows []*row, peer string) *row {
	if peer == peerStela {
		return findRow(rows, h.workload, h.part, h.variant(peer))
	}
	return findRow(rows, h.workload, cmp.Or(h.peerPart, h.part), h.variant(peer))
}

// variant returns the name of the peer whose runs fill a column.
func (h headline) variant(peer string) string {
	if h.tls {
		return peer + tlsSuffix
	}
	return peer
}

// stats returns the figure of a peer. Its count is 0 if the peer has none.
func (h headline) stats(rows []*row, peer string) summaryStats {
	if r := h.row(rows, peer); r != nil {
		return newSummaryStats(r.values(h.figure))
	}
	return summaryStats{}
}

// factor returns how many times better Stela is than a peer, or 0. It compares turns
// of the same round, because the machine's speed drifts.
func (h headline) factor(rows []*row, peer string) float64 {
	own, other := h.row(rows, peerStela), h.row(rows, peer)
	if own == nil || other == nil {
		return 0
	}
	ratio := newSummaryStats(own.ratios(h.figure, other)).median
	if ratio == 0 {
		return 0
	}
	return h.advantage(ratio, 1)
}

// cell returns a peer's cell of the summary.
func (h headline) cell(rows []*row, peer string) string {
	own := h.stats(rows, peer)
	if own.count == 0 {
		for _, r := range []*row{h.row(rows, peer), findRow(rows, h.workload, "", h.variant(peer))} {
			if r != nil && r.hasFailed() {
				return "failed"
			}
		}
		return ""
	}
	text, best := number(own.median), true
	for _, other := range headlinePeers {
		if s := h.stats(rows, other.name); other.name != peer && s.count > 0 && !h.winsEveryTurn(own, s) {
			best = false
		}
	}
	if best {
		text = "**" + text + "**"
	}
	if own.count == 1 {
		text += " ¹"
	}
	if newSummaryStats(h.row(rows, peer).values(FigureErrors)).max > 0 {
		text += ", with errors"
	}
	return text
}

// winsEveryTurn reports whether a peer's worst turn is better than another's best one.
func (h headline) winsEveryTurn(own, other summaryStats) bool {
	if h.smallerIsBetter {
		return own.max < other.min
	}
	return own.min > other.max
}

// advantage returns how many times better one figure is than another.
func (h headline) advantage(own, other float64) float64 {
	if h.smallerIsBetter {
		return other / own
	}
	return own / other
}

// renderHeadlines writes the summary, with the rows in which another system was measured, and the columns of those systems.
func renderHeadlines(page *bytes.Buffer, rows []*row, chart string) {
	head, peers := []string{""}, []string{}
	for i, peer := range headlinePeers {
		if i == 0 || slices.ContainsFunc(headlines, func(h headline) bool { return h.cell(rows, peer.name) != "" }) {
			head, peers = append(head, peer.title), append(peers, peer.name)
		}
	}
	var cells [][]string
	for _, h := range headlines {
		line := []string{h.what}
		for _, peer := range peers {
			line = append(line, h.cell(rows, peer))
		}
		if strings.Join(line[2:], "") != "" {
			cells = append(cells, line)
		}
	}
	if len(cells) == 0 {
		return
	}
	page.WriteString("## Summary\n\nA median is bold if each of its turns was better than all turns of the other peers, and ¹ marks a single run.\n" +
		"The chart compares turns of the same round.\n\n")
	if chart != "" {
		page.WriteString("![Stela relative to each peer](" + chart + ")\n\n")
	}
	writeTable(page, head, cells)
}
