package bench

import (
	"bytes"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"gonum.org/v1/plot"
	"gonum.org/v1/plot/vg/draw"
)

// This file exports the instruments that bench/matrix shares with the workloads.

// DescribeMachine adds the description of this machine and of the disk that has a directory.
func (e *Environment) DescribeMachine(dir string) { e.describe(kernel{root: "/proc"}, diskOf(dir)) }

// ProcessUsage returns the CPU-seconds of running processes and the bytes that they have sent to
// disks. Both are zero on systems other than Linux.
func ProcessUsage(pids []int) (cpuSeconds float64, writtenBytes int64) {
	k := kernel{root: "/proc"}
	return k.ProcessCPU(pids), k.Counts(pids).writtenBytes
}

// LatencyFigures returns FigureP50, FigureP99, FigureP999 and FigureMax of some latencies.
func LatencyFigures(latencies []time.Duration) Figures {
	h, figures := newHistogram(), Figures{}
	for _, latency := range latencies {
		h.Record(latency)
	}
	latencyFigures(figures, h.Distribution())
	return figures
}

// Leader waits until a topic's replicas are in sync, and returns the leader of its first partition.
func (c *Cluster) Leader(ctx context.Context, topic string) (*Node, error) {
	cl, err := connect(c)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	return awaitLeader(ctx, kadm.NewClient(cl), c, topic)
}

// Number formats a figure for a table.
func Number(x float64) string { return number(x) }

// WriteTable writes a Markdown table.
func WriteTable(page *bytes.Buffer, head []string, rows [][]string) { writeTable(page, head, rows) }

// LineStyle returns the style of a chart's curve i.
func LineStyle(i int) draw.LineStyle { return lineStyle(i) }

// NewTimeline returns an empty chart of values up to highest over some seconds.
func NewTimeline(seconds, highest float64) *plot.Plot {
	p := plot.New()
	p.Add(newGrid())
	p.X.Max, p.Y.Max = seconds, highest
	setTimeAxes(p)
	return p
}
