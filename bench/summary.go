package bench

import (
	"fmt"
	"strings"
)

// summaryFigures are the figures in the summary of a run, in order.
var summaryFigures = []struct{ name, format string }{
	{FigureThroughput, "%.1f MB/s"},
	{FigureRate, "%.0f rec/s"},
	{FigureDiskShare, "%.2f of the disk's limit"},
	{FigureReadBytes, "disk: %.1f MB"},
	{FigureReadRatio, "%.2f B/B"},
	{FigureReads, "%.0f reads"},
	{FigureVolumeTime, "%.1f s on a cloud volume (calculated)"},
	{FigureWriteRatio, "%.2f B/B written by each node"},
	{FigureServerCPU, "CPU-s/GB: nodes %.2f"},
	{FigureClientCPU, "client %.2f"},
	{FigureServerRecordCPU, "CPU-µs/rec: nodes %.2f"},
	{FigureClientRecordCPU, "client %.2f"},
	{FigureCopierCPU, "copier %.2f CPU-s/GB"},
	{FigureCopierMemory, "peak %.0f MB"},
	{FigureCopyCPU, "%.2f CPU-s/GB"},
	{FigureCopyMemory, "peak %.0f MB"},
	{FigureP50, "p50 %.2f"},
	{FigureP99, "p99 %.2f"},
	{FigureP999, "p99.9 %.2f ms"},
	{FigureSyncP99, "bare syncs p99 %.2f ms"},
	{FigureEndToEndP99, "end-to-end p99 %.2f ms"},
	{FigureUploaded, "%.2f of the bytes backed up"},
	{FigureBucketBytes, "bucket %.2f B/B"},
	{FigureRoundTrips, "%.2f round trips"},
	{FigureBucketReads, "%.1f requests"},
	{FigureSizeRatio, "%.2f times the live data"},
	{FigureShrinkTime, "after %.1f s"},
	{FigureReady, "ready %.2f s"},
	{FigureGap, "gap %.2f s"},
	{FigureIdleMemory, "idle %.0f MB"},
	{FigureLoadedMemory, "loaded %.0f MB"},
	{FigureAddedMemory, "added %.0f MB"},
	{FigureFramePool, "frame pool %.0f MB"},
	{FigureDrainRatio, "%.2f of the rate with a small backlog"},
	{FigurePageRatio, "p50 %.2f times that of few streams"},
	{FigurePlainRatio, "%.2f of the rate with a version"},
	{FigureBatchedRatio, "%.2f of the Kafka protocol's"},
	{FigureOrderRate, "%.0f orders/s"},
	{FigureOrderCPU, "%.2f CPU-s/1,000"},
	{FigureOrderNodeCPU, "nodes %.2f"},
	{FigureOrderServiceCPU, "services %.2f"},
	{FigureOrderClientCPU, "client apart %.2f"},
	{FigureRebuildRate, "%.0f events/s"},
	{FigureReplayRate, "replay alone %.0f"},
	{FigurePaymentRate, "%.1f payments/s"},
	{FigureSpeedup, "%.2f times one instance"},
	{FigureCalls, "%.2f calls/payment"},
	{FigureTakeover, "takeover %.2f s"},
	{FigureInstanceCPU, "busiest instance %.2f CPU-s"},
	{FigureInstanceRatio, "%.2f of one instance"},
	{FigureNodesCPU, "nodes %.2f CPU-s"},
	{FigureNodesRatio, "%.2f times those of one instance"},
	{FigureStateSize, "largest state %.1f MB"},
	{FigureStateRatio, "%.2f of the whole state"},
	{FigureFirstCommand, "first command after %.3f s"},
	{FigureFirstRatio, "%.2f times the short history"},
	{FigureItemClientCPU, "CPU-µs/item: client %.2f"},
	{FigureItemServerCPU, "servers %.2f"},
	{FigureGrowth, "growth %.2f"},
	{FigureBaselineRatio, "%.1f times"},
	{FigureSent, "%.0f orders sent"},
	{FigureAccepted, "%.0f accepted"},
	{FigureBacklog, "backlog gone after %.1f s"},
}

// Summary describes a run in one line.
func Summary(r Result) string {
	text := fmt.Sprintf("%-15s %-14s %d", workloadNamed(r.Workload).Name, r.Peer, r.Pair)
	if r.Repeat > 0 {
		text += fmt.Sprintf(" (repeat %d)", r.Repeat)
	}
	if r.Part != "" {
		text += " " + r.Part
	}
	if r.Failed != "" {
		return text + "  no figures: " + r.Failed
	}
	var parts []string
	for _, figure := range summaryFigures {
		if value, ok := r.Figures[figure.name]; ok {
			parts = append(parts, fmt.Sprintf(figure.format, value))
		}
	}
	if r.Baseline != "" {
		parts[len(parts)-1] += fmt.Sprintf(" %q", r.Baseline)
	}
	if stolen := r.Figures[FigureStolen]; stolen > maxStolen {
		parts = append(parts, fmt.Sprintf("%.0f %% stolen", 100*stolen))
	}
	if failed := r.Figures[FigureErrors]; failed > 0 {
		parts = append(parts, fmt.Sprintf("%.0f ERRORS", failed))
	}
	return text + "  " + strings.Join(parts, "  ")
}
