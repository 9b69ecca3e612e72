package index

import "github.com/stela-db/stela/log/record"

// runPageSize is the number of consecutive partitions that share an element of runTable.pages.
const runPageSize = 16

// A runTable holds a memtable's runs by partition. An entry's partitions ascend, so pages of
// neighbours are visited in order, whereas a map of partitions would miss the processor's cache for
// every run.
type runTable struct {
	pages      map[record.Partition]*[runPageSize][]Run // each slice is ascending and append-only
	partitions []record.Partition                       // that have runs
	count      int                                      // of runs
	// The first expectedPartitions partitions get room for expectedRuns runs each.
	expectedPartitions, expectedRuns int
}

// newRunTable returns a table that expects that many partitions and runs. Growing the runs of
// thousands of partitions step by step would allocate three times their size.
func newRunTable(partitions, runs int) runTable {
	return runTable{
		pages:              map[record.Partition]*[runPageSize][]Run{},
		expectedPartitions: partitions, expectedRuns: runs * 5 / 4 / max(partitions, 1),
	}
}

func (t *runTable) add(run *Run) {
	page := t.pages[run.Partition/runPageSize]
	if page == nil {
		page = new([runPageSize][]Run)
		t.pages[run.Partition/runPageSize] = page
	}
	runs := &page[run.Partition%runPageSize]
	if *runs == nil {
		if len(t.partitions) < t.expectedPartitions {
			*runs = make([]Run, 0, t.expectedRuns)
		}
		t.partitions = append(t.partitions, run.Partition)
	}
	*runs = append(*runs, *run)
	t.count++
}

func (t *runTable) of(partition record.Partition) []Run {
	if page := t.pages[partition/runPageSize]; page != nil {
		return page[partition%runPageSize]
	}
	return nil
}
