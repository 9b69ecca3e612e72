package bench

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// The range and precision of histograms: from a microsecond to ten minutes, with three significant digits.
const (
	shortestLatency = 1
	longestLatency  = int64(10 * time.Minute / time.Microsecond)
	latencyDigits   = 3
)

// quantiles are the points of a distribution that are stored in results, for tables and plots.
var quantiles = [...]float64{0, 0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99, 0.995, 0.999, 0.9995, 0.9999, 1}

// A histogram counts latencies. Values outside of its range are counted as the nearest one within it.
type histogram struct {
	mu      sync.Mutex // guards counted
	counted *hdrhistogram.Histogram
}

func newHistogram() *histogram {
	return &histogram{counted: hdrhistogram.New(shortestLatency, longestLatency, latencyDigits)}
}

// Record counts one latency. It may be called from any goroutine.
func (h *histogram) Record(latency time.Duration) {
	micros := min(max(latency.Microseconds(), shortestLatency), longestLatency)
	h.mu.Lock()
	defer h.mu.Unlock()
	_ = h.counted.RecordValue(micros) // It cannot fail for a value within the range.
}

// Reset forgets all latencies.
func (h *histogram) Reset() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counted.Reset()
}

// Distribution returns the latencies at all quantiles, or nil if nothing was counted.
func (h *histogram) Distribution() []Quantile {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.counted.TotalCount() == 0 {
		return nil
	}
	points := make([]Quantile, len(quantiles))
	for i, q := range quantiles {
		points[i] = Quantile{Q: q, Ms: float64(h.counted.ValueAtPercentile(100*q)) / 1000}
	}
	return points
}

// latencyFigures adds the quantiles that are shown in tables.
func latencyFigures(figures Figures, points []Quantile) {
	names := map[float64]string{0.5: FigureP50, 0.99: FigureP99, 0.999: FigureP999, 1: FigureMax}
	for _, point := range points {
		if name, ok := names[point.Q]; ok {
			figures[name] = point.Ms
		}
	}
}
