package index

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/log/record"
)

// withRuns calls f with an iterator over a partition's run rows.
func (ix *Index) withRuns(partition record.Partition, f func(it *pebble.Iterator) error) (err error) {
	prefix := partitionPrefix(kindRun, partition)
	it, err := ix.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return fmt.Errorf("read index: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	if err := f(it); err != nil {
		return err
	}
	return it.Error()
}

// rowOfRun returns the runs of the row with the run that contains offset or, if there is none, the next
// run.
func (ix *Index) rowOfRun(partition record.Partition, offset record.Offset) (runs []Run, err error) {
	if err := ix.flushMemtables(); err != nil {
		return nil, err
	}
	err = ix.withRuns(partition, func(it *pebble.Iterator) error {
		ok, err := seekRun(it, partition, offset)
		if err == nil && ok {
			runs, err = parseRuns(it.Key(), it.Value(), nil)
		}
		return err
	})
	return runs, err
}

// runsAround returns the runs outside of a range of offsets that share a row with one inside, and the keys of all rows with
// one inside. aligned is false if a run lies only partly in the range.
func (ix *Index) runsAround(partition record.Partition, first, last record.Offset) (around []Run, rows [][]byte, aligned bool, err error) {
	if err := ix.flushMemtables(); err != nil {
		return nil, nil, false, err
	}
	end := runKey(nil, partition, last+1)
	aligned = true
	err = ix.withRuns(partition, func(it *pebble.Iterator) error {
		ok, err := seekRun(it, partition, first)
		for ; ok && err == nil && bytes.Compare(it.Key(), end) < 0; ok = it.Next() {
			rows = append(rows, bytes.Clone(it.Key()))
			var block [maxRunsPerRow]Run
			runs, parseError := parseRuns(it.Key(), it.Value(), block[:0])
			if parseError != nil {
				return parseError
			}
			for _, run := range runs {
				if run.Last < first || run.First > last {
					around = append(around, run)
				} else if run.First < first || run.Last > last {
					aligned = false
				}
			}
		}
		return err
	})
	return around, rows, aligned, err
}

// seekRun moves to the row with the run that contains offset or, if there is none, the next run. It
// returns false at the end.
func seekRun(it *pebble.Iterator, partition record.Partition, offset record.Offset) (bool, error) {
	if !it.SeekLT(runKey(nil, partition, offset+1)) {
		return it.First(), it.Error()
	}
	var block [maxRunsPerRow]Run
	runs, err := parseRuns(it.Key(), it.Value(), block[:0])
	if err != nil || runs[len(runs)-1].Last >= offset {
		return err == nil, err
	}
	return it.Next(), it.Error()
}

// A RunLimit ends a lookup at Most runs, or earlier once it has both Least runs and Bytes of batches.
type RunLimit struct{ Least, Most, Bytes int }

func (l *RunLimit) isReached() bool { return l.Most <= 0 || l.Least <= 0 && l.Bytes <= 0 }

// take appends the runs from the one that contains an offset to before the first one at a bound,
// and subtracts them from the limit.
func (l *RunLimit) take(dst, runs []Run, offset, bound record.Offset) []Run {
	first := sort.Search(len(runs), func(i int) bool { return runs[i].Last >= offset })
	end := first
	for ; end < len(runs) && runs[end].First < bound && !l.isReached(); end++ {
		l.Least, l.Most, l.Bytes = l.Least-1, l.Most-1, l.Bytes-int(runs[end].Bytes)
	}
	return append(dst, runs[first:end]...)
}

// Runs appends up to limit runs to dst, from the one that contains from or the next one.
func (ix *Index) Runs(partition record.Partition, from record.Offset, limit int, dst []Run) ([]Run, error) {
	return ix.RunsUpTo(partition, from, RunLimit{Least: limit, Most: limit}, dst)
}

// RunsUpTo is Runs for a caller that knows how many bytes it wants. A lookup costs as much as
// dozens of further runs.
func (ix *Index) RunsUpTo(partition record.Partition, from record.Offset, limit RunLimit, dst []Run) ([]Run, error) {
	recent := ix.memtablesOf(partition).runs(partition) // read before Pebble: they may be flushed in the meantime
	had, bound := len(dst), record.Offset(math.MaxInt64)
	for _, runs := range recent {
		if len(runs) > 0 {
			bound = runs[0].First
			break
		}
	}
	if from < bound {
		err := ix.withRuns(partition, func(it *pebble.Iterator) error {
			var block [maxRunsPerRow]Run
			// A row that ends before from adds nothing, so it need not be parsed first to skip it.
			ok := it.SeekLT(runKey(nil, partition, from+1)) || it.Error() == nil && it.First()
			for ok {
				runs, err := parseRuns(it.Key(), it.Value(), block[:0])
				if err != nil {
					return err
				}
				dst = limit.take(dst, runs, from, bound)
				ok = !limit.isReached() && runs[len(runs)-1].First < bound && it.Next() // the next row may lie behind thousands of deleted ones
			}
			return nil
		})
		if err != nil {
			return dst[:had], err
		}
	}
	for _, runs := range recent {
		if len(dst) > had { // a run that was replaced meanwhile may be in the memtables that were read
			from = max(from, dst[len(dst)-1].Last+1)
		}
		dst = limit.take(dst, runs, from, math.MaxInt64)
	}
	return dst, nil
}

// LastRun returns the partition's last run.
func (ix *Index) LastRun(partition record.Partition) (run Run, ok bool, err error) {
	recent := ix.memtablesOf(partition).runs(partition)
	for _, runs := range slices.Backward(recent[:]) {
		if n := len(runs); n > 0 {
			return runs[n-1], true, nil
		}
	}
	err = ix.withRuns(partition, func(it *pebble.Iterator) error {
		if ok = it.Last(); !ok {
			return nil
		}
		runs, err := parseRuns(it.Key(), it.Value(), nil)
		if err == nil {
			run = runs[len(runs)-1]
		}
		return err
	})
	return run, ok, err
}

// RunAtTime returns the first run whose MaxTimestamp is at least timestamp (milliseconds). It contains
// the first record that is at least that new.
func (ix *Index) RunAtTime(partition record.Partition, timestamp int64) (found Run, ok bool, err error) {
	recent := ix.memtablesOf(partition).runs(partition)
	err = ix.withRuns(partition, func(it *pebble.Iterator) error {
		found, ok, err = runAtTime(it, partition, timestamp)
		return err
	})
	for _, runs := range recent {
		if ok || err != nil {
			break
		}
		found, ok = firstAtTime(runs, timestamp)
	}
	return found, ok && err == nil, err
}

// firstAtTime is RunAtTime for a slice of runs.
func firstAtTime(runs []Run, timestamp int64) (Run, bool) {
	at, _ := slices.BinarySearchFunc(runs, timestamp, func(run Run, timestamp int64) int { return cmp.Compare(run.MaxTimestamp, timestamp) })
	if at == len(runs) {
		return Run{}, false
	}
	for at > 0 && runs[at-1].MaxTimestamp >= timestamp {
		at--
	}
	return runs[at], true
}

// runAtTime is RunAtTime for the runs in Pebble: a binary search over rows.
func runAtTime(it *pebble.Iterator, partition record.Partition, timestamp int64) (Run, bool, error) {
	if !it.Last() {
		return Run{}, false, it.Error()
	}
	high, err := parseRuns(it.Key(), it.Value(), nil)
	if err != nil || high[len(high)-1].MaxTimestamp < timestamp {
		return Run{}, false, err
	}
	it.First()
	low, err := parseRuns(it.Key(), it.Value(), nil)
	if err != nil {
		return Run{}, false, err
	}
	if low[len(low)-1].MaxTimestamp >= timestamp {
		high = low
	}
	for low[0].First < high[0].First { // the result is in (low, high]
		middle := low[0].First + (high[0].First-low[0].First)/2
		if !it.SeekLT(runKey(nil, partition, middle+1)) {
			break
		}
		runs, err := parseRuns(it.Key(), it.Value(), nil)
		if err == nil && runs[0].First == low[0].First { // no row between low and middle: continue with the one after low
			if !it.Next() {
				break
			}
			runs, err = parseRuns(it.Key(), it.Value(), nil)
		}
		if err != nil {
			return Run{}, false, err
		}
		if runs[0].First >= high[0].First {
			break
		}
		if runs[len(runs)-1].MaxTimestamp >= timestamp {
			high = runs
		} else {
			low = runs
		}
	}
	run, ok := firstAtTime(high, timestamp)
	return run, ok, it.Error()
}

// EpochEnd returns the newest term of the partition that is at most term, and the offset at which the
// next term starts. ok is false if there is no such term. end is -1 if found is the partition's newest
// term, which ends at the high watermark.
func (ix *Index) EpochEnd(partition record.Partition, term record.Term) (end record.Offset, found record.Term, ok bool, err error) {
	end = -1
	err = ix.scanPrefix(partitionPrefix(kindEpoch, partition), func(key, value []byte) error {
		t, start, err := parseEpoch(key, value)
		if err != nil {
			return err
		}
		if t <= term {
			found, ok = t, true
		} else if end < 0 {
			end = start
		}
		return nil
	})
	return end, found, ok, err
}

// Scan returns an iterator over the state machine's rows with a key prefix, in order. The slices are
// valid until the next iteration. The returned function reports the error after the loop.
func (ix *Index) Scan(shard record.Shard, prefix []byte) (iter.Seq2[[]byte, []byte], func() error) {
	var failed error
	stop := errors.New("stopped")
	rows := func(yield func(key, value []byte) bool) {
		failed = ix.scanPrefix(stateKey(shard, prefix), func(key, value []byte) error {
			if !yield(key[2:], value) {
				return stop
			}
			return nil
		})
		if errors.Is(failed, stop) {
			failed = nil
		}
	}
	return rows, func() error { return failed }
}

// Segment returns the recorded summary of a segment for each shard.
func (ix *Index) Segment(segment int64) (map[record.Shard][]SegmentPartition, error) {
	shards := map[record.Shard][]SegmentPartition{}
	for _, shard := range ix.knownShards() {
		key := segmentKey(segment, shard)
		value, ok, err := ix.get(shard, key)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		if _, shards[shard], err = parseSegment(key, value); err != nil {
			return nil, err
		}
	}
	return shards, nil
}
