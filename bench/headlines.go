package bench

import (
	"bytes"
	"cmp"
	"slices"
)

// A headline is a row of the summary that the README shows. The list is fixed, so a row appears
// whether Stela wins or loses it.
type headline struct {
	what            string
	workload        string
	part            string
	peerPart        string // the part of the other peers, if it differs
	figure          string
	smallerIsBetter bool
}

var headlines = []headline{
	{what: "bulk writes of 1 KB, MB/s", workload: "bulk", figure: FigureThroughput},
	{what: "nodes' CPU time per GB of bulk writes, s", workload: "bulk", figure: FigureServerCPU, smallerIsBetter: true},
	{what: "writes to 1,000 partitions, MB/s", workload: "partitions-1000", figure: FigureThroughput},
	{what: "writes without linger, records/s", workload: "no-linger", figure: FigureRate},
	{what: "a steady 20 MB/s, p99, ms", workload: "steady", figure: FigureP99, smallerIsBetter: true},
	{what: "one record at a time, p50, ms", workload: "one-in-flight", figure: FigureP50, smallerIsBetter: true},
	{what: "one record at a time, p99, ms", workload: "one-in-flight", figure: FigureP99, smallerIsBetter: true},
	{what: "the same on a busy disk, p50, ms", workload: "busy-disk", figure: FigureP50, smallerIsBetter: true},
	{what: "the same on a busy disk, p99, ms", workload: "busy-disk", figure: FigureP99, smallerIsBetter: true},
	{what: "pause after the leader is killed, s", workload: "failover", part: partKill, figure: FigureGap, smallerIsBetter: true},
	{what: "reading what was just written, MB/s", workload: "catch-up", part: partMemory, figure: FigureThroughput},
	{what: "reading beside a producer, MB/s", workload: "catch-up", part: partProducing, figure: FigureThroughput},
	{what: "reading from a cold disk, MB/s", workload: "catch-up", part: partCold, figure: FigureThroughput},
	{what: "compaction after 10 GB of updates, s", workload: "compaction", figure: FigureShrinkTime, smallerIsBetter: true},
	{what: "conditional appends, records/s", workload: "appends", figure: FigureRate},
	{what: "first replay (Stela with franz-go), records/s", workload: "appends", part: partReplay, figure: FigureRate},
	{what: "replay (Stela again, with its Go client), records/s", workload: "appends", part: partGoClient, peerPart: partReplay, figure: FigureRate},
}

// headlinePeers are the columns of the summary. Stela is the first.
var headlinePeers = []struct{ name, title string }{
	{peerStela, "Stela"},
	{peerKafka, "Kafka"},
	{peerKafkaSync, "Kafka, sync"},
	{peerNATSSync, "NATS, sync"},
	{peerPostgres, "PostgreSQL"},
}

// medians returns the figure of each of headlinePeers, or 0 for a peer without one.
func (h headline) medians(rows []*row) []float64 {
	medians := make([]float64, len(headlinePeers))
	for i, peer := range headlinePeers {
		part := h.part
		if peer.name != peerStela {
			part = cmp.Or(h.peerPart, part)
		}
		if r := findRow(rows, h.workload, part, peer.name); r != nil {
			medians[i] = newSummaryStats(r.values(h.figure)).median
		}
	}
	return medians
}

// advantage returns how many times better one figure is than another.
func (h headline) advantage(own, other float64) float64 {
	if h.smallerIsBetter {
		return other / own
	}
	return own / other
}

// renderHeadlines writes the summary, with the rows in which another system was measured.
func renderHeadlines(page *bytes.Buffer, rows []*row, chart string) {
	var cells [][]string
	for _, h := range headlines {
		medians := h.medians(rows)
		if slices.Max(medians[1:]) == 0 {
			continue
		}
		line := []string{h.what}
		for _, own := range medians {
			switch {
			case own == 0:
				line = append(line, "")
			case slices.ContainsFunc(medians, func(other float64) bool { return other > 0 && h.advantage(own, other) < 1 }):
				line = append(line, number(own))
			default:
				line = append(line, "**"+number(own)+"**")
			}
		}
		cells = append(cells, line)
	}
	if len(cells) == 0 {
		return
	}
	page.WriteString("## Summary\n\nThe best median is bold. The workloads' tables give the number of runs behind each figure.\n\n")
	if chart != "" {
		page.WriteString("![Stela relative to each peer](" + chart + ")\n\n")
	}
	head := []string{""}
	for _, peer := range headlinePeers {
		head = append(head, peer.title)
	}
	writeTable(page, head, cells)
}
