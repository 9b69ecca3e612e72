package bench

import (
	"cmp"
	"slices"
)

// A row has all runs of one peer for one part of a workload.
type row struct {
	workload string
	part     string
	peer     string
	config   Config
	results  []Result // of successful runs
	failed   string   // the reason of the last failed run, or ""
}

// rowsOf groups results into rows, in the order of their first results.
func rowsOf(results []Result) []*row {
	var rows []*row
	for _, result := range results {
		i := slices.IndexFunc(rows, func(r *row) bool {
			return r.workload == result.Workload && r.part == result.Part && r.peer == result.Peer
		})
		if i < 0 {
			i = len(rows)
			rows = append(rows, &row{workload: result.Workload, part: result.Part, peer: result.Peer, config: result.Config})
		}
		if result.Failed != "" {
			rows[i].failed = result.Failed
			continue
		}
		rows[i].results = append(rows[i].results, result)
	}
	return rows
}

func findRow(rows []*row, workload, part, peer string) *row {
	workload = workloadNamed(workload).ID
	i := slices.IndexFunc(rows, func(r *row) bool { return r.workload == workload && r.part == part && r.peer == peer })
	if i < 0 {
		return nil
	}
	return rows[i]
}

// hasFailed reports whether a run failed, as opposed to being skipped.
func (r *row) hasFailed() bool {
	return !slices.Contains([]string{"", notSupported, sameProcesses, skippedTooSlow, outOfTime}, r.failed)
}

// values returns the values of a figure in all runs that have it.
func (r *row) values(figure string) []float64 {
	var all []float64
	for _, result := range r.results {
		if value, ok := result.Figures[figure]; ok {
			all = append(all, value)
		}
	}
	return all
}

// ratios returns a figure divided by that of another row, for runs in the same turn.
func (r *row) ratios(figure string, base *row) []float64 {
	var all []float64
	for _, result := range r.results {
		for _, other := range base.results {
			value, ok := result.Figures[figure]
			divisor, both := other.Figures[figure]
			if ok && both && result.Pair == other.Pair && divisor > 0 {
				all = append(all, value/divisor)
			}
		}
	}
	return all
}

// summaryStats are the median, minimum and maximum of some values.
type summaryStats struct {
	count            int
	median, min, max float64
}

func newSummaryStats(values []float64) summaryStats {
	if len(values) == 0 {
		return summaryStats{}
	}
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	median := sorted[middle]
	if len(sorted)%2 == 0 {
		median = (sorted[middle-1] + sorted[middle]) / 2
	}
	return summaryStats{count: len(sorted), median: median, min: sorted[0], max: sorted[len(sorted)-1]}
}

// distribution returns the median of each quantile over the row's runs.
func (r *row) distribution() []Quantile {
	byQuantile := map[float64][]float64{}
	for _, result := range r.results {
		for _, point := range result.Latency {
			byQuantile[point.Q] = append(byQuantile[point.Q], point.Ms)
		}
	}
	var points []Quantile
	for q, values := range byQuantile {
		points = append(points, Quantile{Q: q, Ms: newSummaryStats(values).median})
	}
	slices.SortFunc(points, func(a, b Quantile) int { return cmp.Compare(a.Q, b.Q) })
	return points
}
