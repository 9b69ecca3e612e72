package bench

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// A column of a table shows one figure.
type column struct {
	head   string
	figure string
	scale  float64 // 0 for 1
}

// columns are the columns of a workload's tables. Those without any values are left out.
var columns = [][]column{
	{
		{head: "MB/s", figure: FigureThroughput},
		{head: "records/s", figure: FigureRate},
		{head: "% of the disk's limit", figure: FigureDiskShare, scale: 100},
		{head: "disk writes, MB/s", figure: FigureDiskWrite},
		{head: "disk reads, MB/s", figure: FigureDiskRead},
		{head: "read from disk, MB", figure: FigureReadBytes},
		{head: "per byte fetched", figure: FigureReadRatio},
		{head: "disk reads", figure: FigureReads},
		{head: "on a cloud volume, s (calculated)", figure: FigureVolumeTime},
		{head: "written by a node, B/B", figure: FigureWriteRatio},
		{head: "rate / version", figure: FigurePlainRatio},
		{head: "rate / Kafka protocol", figure: FigureBatchedRatio},
		{head: "rate / small backlog", figure: FigureDrainRatio},
		{head: "ready, s", figure: FigureReady},
		{head: "outage, s", figure: FigureGap},
		{head: "orders/s", figure: FigureOrderRate},
		{head: "CPU-s/1,000 orders", figure: FigureOrderCPU},
		{head: "of these, nodes", figure: FigureOrderNodeCPU},
		{head: "services", figure: FigureOrderServiceCPU},
		{head: "client, apart", figure: FigureOrderClientCPU},
		{head: "events/s", figure: FigureRebuildRate},
		{head: "replay alone", figure: FigureReplayRate},
		{head: "payments/s", figure: FigurePaymentRate},
		{head: "rate / 1 instance", figure: FigureSpeedup},
		{head: "calls/payment", figure: FigureCalls},
		{head: "takeover, s", figure: FigureTakeover},
		{head: "busiest instance, CPU-s", figure: FigureInstanceCPU},
		{head: "its CPU / 1 instance", figure: FigureInstanceRatio},
		{head: "nodes, CPU-s", figure: FigureNodesCPU},
		{head: "their CPU / 1 instance", figure: FigureNodesRatio},
		{head: "largest state, MB", figure: FigureStateSize},
		{head: "state / 1 instance", figure: FigureStateRatio},
		{head: "first command, s", figure: FigureFirstCommand},
		{head: "against the short history", figure: FigureFirstRatio},
		{head: "client's CPU-µs/item", figure: FigureItemClientCPU},
		{head: "servers' CPU-µs/item", figure: FigureItemServerCPU},
		{head: "growth", figure: FigureGrowth},
		{head: "cost / baseline", figure: FigureBaselineRatio},
		{head: "sent", figure: FigureSent},
		{head: "accepted", figure: FigureAccepted},
		{head: "backlog gone, s", figure: FigureBacklog},
		{head: "errors", figure: FigureErrors},
	},
	{
		{head: "nodes' CPU-s/GB", figure: FigureServerCPU},
		{head: "client's CPU-s/GB", figure: FigureClientCPU},
		{head: "command's and node's CPU-s/GB", figure: FigureCopyCPU},
		{head: "copier's CPU-s/GB", figure: FigureCopierCPU},
		{head: "machine's CPU-s/GB", figure: FigureMachineCPU},
		{head: "nodes' CPU-µs/record", figure: FigureServerRecordCPU},
		{head: "client's CPU-µs/record", figure: FigureClientRecordCPU},
		{head: "both, CPU-µs/record", figure: FigureRecordCPU},
	},
	{
		{head: "messages between nodes, each", figure: FigureMessagesEach},
		{head: "Kafka requests, each", figure: FigureRequestsEach},
		{head: "syncs, each", figure: FigureSyncsEach},
		{head: "reads and writes, each", figure: FigureCallsEach},
		{head: "context switches, each", figure: FigureSwitchesEach},
	},
	{
		{head: "p50 ms", figure: FigureP50},
		{head: "p99 ms", figure: FigureP99},
		{head: "p99.9 ms", figure: FigureP999},
		{head: "max ms", figure: FigureMax},
		{head: "bare syncs, p50 ms", figure: FigureSyncP50},
		{head: "bare syncs, p99 ms", figure: FigureSyncP99},
		{head: "their majority, p99 ms", figure: FigureMajorityP99},
		{head: "end-to-end p50 ms", figure: FigureEndToEndP50},
		{head: "end-to-end p99 ms", figure: FigureEndToEndP99},
		{head: "p50 / few streams", figure: FigurePageRatio},
		{head: "round trips to the bucket", figure: FigureRoundTrips},
		{head: "requests to the bucket", figure: FigureBucketReads},
		{head: "conflicts", figure: FigureConflicts},
		{head: "plain read of the files, MB/s", figure: FigureColdDisk},
		{head: "size / live", figure: FigureSizeRatio},
		{head: "filled, s", figure: FigureFillTime},
		{head: "compacted, s", figure: FigureShrinkTime},
	},
	{
		{head: "RSS idle MB", figure: FigureIdleMemory},
		{head: "RSS peak MB", figure: FigurePeakMemory},
		{head: "RSS peak of command and node, MB", figure: FigureCopyMemory},
		{head: "RSS peak of the copier, MB", figure: FigureCopierMemory},
		{head: "RSS added MB", figure: FigureAddedMemory},
		{head: "frame pool MB", figure: FigureFramePool},
		{head: "syncs/MB", figure: FigureSyncs},
		{head: "disk flushes/MB", figure: FigureFlushes},
		{head: "log B/B", figure: FigureLogBytes},
		{head: "backup B/B", figure: FigureUploaded},
		{head: "bucket B/B", figure: FigureBucketBytes},
		{head: "disk B/B", figure: FigureDiskBytes},
		{head: "allocs/record", figure: FigureAllocations},
		{head: "GC %", figure: FigureGarbage, scale: 100},
		{head: "client % of CPU", figure: FigureClientShare, scale: 100},
		{head: "busy %", figure: FigureBusy, scale: 100},
		{head: "stolen %", figure: FigureStolen, scale: 100},
	},
}

// renderPage renders the whole report.
func renderPage(environments []Environment, rows []*row, plotted map[string]string) []byte {
	var page bytes.Buffer
	newest := environments[len(environments)-1]
	page.WriteString("# Results\n\nGenerated by `stela bench report` from the results of these commands. Do not edit it by hand.\n\n")
	quick := false
	for _, e := range environments {
		fmt.Fprintf(&page, "    %s    # %s, commit %s\n", e.Command, e.StartedAt.UTC().Format("2006-01-02 15:04 UTC"), e.Commit)
		quick = quick || e.Quick
	}
	page.WriteByte('\n')
	if quick {
		page.WriteString("> **QUICK RUN: small workloads and cold peers, only to check that everything works. These are not measurements;\n> do not quote them.**\n\n")
	}
	page.WriteString("Each cell is the median of the runs, with the minimum and the maximum in brackets. The peers took turns within one\n" +
		"benchmark (A B C, A B C). Of a repeated turn, a later attempt counts only if clearly less CPU time was stolen. Latency is measured from the time\n" +
		"at which a record was scheduled to be sent. Memory is that of the largest node.\n\n")
	renderHeadlines(&page, rows, plotted[summaryPlot])
	renderMachine(&page, newest)
	renderPeers(&page, environments)
	for _, config := range configsOf(rows) {
		fmt.Fprintf(&page, "## %s: %s\n\n", config.Name, config.Title)
		if len(environments) > 1 {
			renderSource(&page, environments, config, rows)
		}
		renderWorkload(&page, config, rows)
		if plot, ok := plotted[config.ID]; ok {
			fmt.Fprintf(&page, "![%s: latency, throughput and memory](%s)\n\n", config.Name, plot)
		}
	}
	page.WriteString("Every run with all its figures: [runs.csv](" + plotsFolder + "/runs.csv).\n")
	return page.Bytes()
}

func renderMachine(page *bytes.Buffer, e Environment) {
	page.WriteString("## Machine\n\n")
	writeTable(page, []string{"", ""}, [][]string{
		{"cores", fmt.Sprintf("%d, %s", e.Cores, e.CPU)},
		{"memory", fmt.Sprintf("%.1f GB", float64(e.Memory)/gigabyte)},
		{"disk", e.Disk},
		{"kernel", e.Kernel},
		{"Go", e.Go},
	})
}

// renderPeers lists the peers, including those that were not measured, with the reason.
func renderPeers(page *bytes.Buffer, environments []Environment) {
	page.WriteString("## Peers\n\n")
	var cells [][]string
	seen := map[PeerInfo]bool{}
	for _, e := range slices.Backward(environments) {
		for _, peer := range e.Peers {
			if seen[peer] {
				continue
			}
			seen[peer] = true
			version := peer.Version
			if peer.Missing != "" {
				version = "**not measured**: " + peer.Missing
			}
			cells = append(cells, []string{peer.Name, version, peer.Durability})
		}
	}
	writeTable(page, []string{"peer", "version", "an acknowledged record is"}, cells)
}

// renderSource says which of several benchmarks has measured a workload.
func renderSource(page *bytes.Buffer, environments []Environment, config Config, rows []*row) {
	at := slices.IndexFunc(rows, func(r *row) bool { return r.workload == config.ID && len(r.results) > 0 })
	for _, e := range slices.Backward(environments) {
		if at < 0 || e.StartedAt.After(rows[at].results[0].StartedAt) {
			continue
		}
		fmt.Fprintf(page, "Measured by `%s` at commit %.12s.", e.Command, e.Commit)
		if baseline := findRow(rows, config.ID, rows[at].part, peerBaseline); baseline != nil && len(baseline.results) > 0 {
			fmt.Fprintf(page, " The baseline is %s.", baseline.results[0].Version)
		}
		page.WriteString("\n\n")
		return
	}
}

// renderWorkload writes the tables of one workload.
func renderWorkload(page *bytes.Buffer, config Config, all []*row) {
	var rows []*row
	for _, r := range all {
		if r.workload == config.ID {
			rows = append(rows, r)
		}
	}
	for i, group := range columns {
		shown := slices.DeleteFunc(slices.Clone(group), func(c column) bool {
			return !slices.ContainsFunc(rows, func(r *row) bool { return newSummaryStats(r.values(c.figure)).max > 0 })
		})
		if len(shown) == 0 {
			continue
		}
		first := i == 0 && shown[0].figure == FigureThroughput
		head := []string{"peer"}
		if i == 0 {
			head = append(head, "runs")
		}
		for j, c := range shown {
			head = append(head, c.head)
			if first && j == 0 {
				head = append(head, "to Kafka")
			}
		}
		var cells [][]string
		for _, r := range rows {
			if len(r.results) == 0 {
				continue
			}
			line := []string{label(r)}
			if i == 0 {
				line = append(line, strconv.Itoa(len(r.results)))
			}
			for j, c := range shown {
				line = append(line, cell(r, c))
				if first && j == 0 {
					line = append(line, toKafka(r, all))
				}
			}
			if slices.Max(line[1:]) != "" {
				cells = append(cells, line)
			}
		}
		writeTable(page, head, cells)
	}
	renderFailures(page, rows)
}

// renderFailures lists the rows with failed runs, and the reasons.
func renderFailures(page *bytes.Buffer, rows []*row) {
	listed := false
	for _, r := range rows {
		if r.failed == "" || r.failed == notSupported {
			continue
		}
		if r.failed == outOfTime { // It concerns all peers.
			fmt.Fprintf(page, "- %s\n", r.failed)
		} else {
			fmt.Fprintf(page, "- %s: %d successful runs; %s\n", label(r), len(r.results), strings.Join(strings.Fields(r.failed), " "))
		}
		listed = true
	}
	if listed {
		page.WriteByte('\n')
	}
}

func label(r *row) string {
	if r.part == "" {
		return r.peer
	}
	return r.peer + ", " + r.part
}

func cell(r *row, c column) string {
	values := r.values(c.figure)
	if c.scale > 0 {
		for i := range values {
			values[i] *= c.scale
		}
	}
	if c.figure == FigureBaselineRatio && len(values) > 0 {
		return newSummaryStats(values).String() + " × " + r.results[0].Baseline
	}
	return newSummaryStats(values).String()
}

// toKafka returns the ratio of a row's throughput to that of Kafka with its default settings.
func toKafka(r *row, all []*row) string {
	base := findRow(all, r.workload, r.part, peerKafka)
	if base == nil || base == r {
		return ""
	}
	s := newSummaryStats(r.ratios(FigureThroughput, base))
	if s.count == 0 {
		return ""
	}
	return formatRatio(s.median)
}

// String returns the median, with minimum and maximum if there is more than one value.
func (s summaryStats) String() string {
	switch s.count {
	case 0:
		return ""
	case 1:
		return number(s.median)
	}
	return fmt.Sprintf("%s (%s–%s)", number(s.median), number(s.min), number(s.max))
}

// number formats a number with three significant digits, and thousands as k.
func number(x float64) string {
	switch size := math.Abs(x); {
	case size >= 99_950:
		return strconv.FormatFloat(x/1000, 'f', 0, 64) + " k"
	case size >= 9_995:
		return strconv.FormatFloat(x/1000, 'f', 1, 64) + " k"
	case size >= 99.95:
		return strconv.FormatFloat(x, 'f', 0, 64)
	case size == 0:
		return "0"
	}
	return strconv.FormatFloat(x, 'g', 3, 64)
}

func formatRatio(x float64) string { return number(x) + "x" }

func writeTable(page *bytes.Buffer, head []string, rows [][]string) {
	line := func(cells []string) {
		escaped := make([]string, len(cells))
		for i, cell := range cells {
			escaped[i] = strings.ReplaceAll(strings.Join(strings.Fields(cell), " "), "|", `\|`)
		}
		page.WriteString("| " + strings.Join(escaped, " | ") + " |\n")
	}
	line(head)
	page.WriteString("|" + strings.Repeat("---|", len(head)) + "\n")
	for _, row := range rows {
		line(row)
	}
	page.WriteByte('\n')
}
