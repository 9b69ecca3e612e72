package bench

import (
	"os"
	"path/filepath"
	"strconv"
)

// processCounts explain CPU time, and depend far less on the machine's speed.
type processCounts struct {
	calls    int64 // system calls that read or write; Linux counts no others without a tracer
	switches int64

	readBytes, writtenBytes int64 // from and to disks
}

// Counts returns the sums over all threads of the processes.
func (k kernel) Counts(pids []int) (counts processCounts) {
	for _, number := range k.tree(pids) {
		pid := strconv.Itoa(number)
		counts.calls += k.count("syscr:", pid, "io") + k.count("syscw:", pid, "io")
		counts.readBytes += k.count("read_bytes:", pid, "io")
		counts.writtenBytes += k.count("write_bytes:", pid, "io")
		threads, _ := os.ReadDir(filepath.Join(k.root, pid, "task")) // The process may have exited.
		for _, thread := range threads {
			for _, name := range []string{"voluntary_ctxt_switches:", "nonvoluntary_ctxt_switches:"} {
				counts.switches += k.count(name, pid, "task", thread.Name(), "status")
			}
		}
	}
	return counts
}

// addCounts adds what the nodes have done for each record or order between two readings.
func (f Figures) addCounts(before, after *reading, operations float64) {
	for name, count := range map[string]float64{
		FigureMessagesEach: after.metrics[seriesMessages] - before.metrics[seriesMessages],
		FigureRequestsEach: after.metrics[seriesRequests] - before.metrics[seriesRequests],
		FigureSyncsEach:    after.metrics[seriesSyncs] - before.metrics[seriesSyncs],
		FigureCallsEach:    float64(after.counts.calls - before.counts.calls),
		FigureSwitchesEach: float64(after.counts.switches - before.counts.switches),
	} {
		if count > 0 && operations > 0 {
			f[name] = count / operations
		}
	}
}
