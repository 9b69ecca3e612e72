package broker

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// A segmentSummary sums up what a segment of the log holds of the shard's partitions: the segment of the newest applied entry.
// When the next segment begins, the sums become rows of the index, by which the cleaner finds segments that hold nothing live.
// After a restart, the sums of the segment that was interrupted are made from its entries when the cleaner asks for them.
type segmentSummary struct {
	number     atomic.Int64 // of the segment; 0 before the first entry
	complete   bool         // all of the shard's entries in it are in the sums
	partitions []*partitionState
}

// A partitionSummary is the part of one partition.
type partitionSummary struct {
	segment int64
	sum     index.SegmentPartition
}

// loadSegment finds the segment of the newest applied entry.
func (m *shardStateMachine) loadSegment() error {
	m.shard.eraser.Wake(0) // The loaded state may have orders to purge segments.
	m.currentSegment.number.Store(0)
	m.currentSegment.complete, m.currentSegment.partitions = false, nil
	rows, scanError := m.shard.broker.config.Index.Scan(m.shard.id, []byte{kinds.RowSegment})
	for key := range rows {
		if number, ok := layout.ParseSegmentKey(key); ok {
			m.currentSegment.number.Store(max(m.currentSegment.number.Load(), number))
		}
	}
	if err := scanError(); err != nil {
		return fmt.Errorf("shard %d: read segment rows: %w", m.shard.id, err)
	}
	return nil
}

// enterSegment writes the sums of the last segment when an entry lies in another one.
func (m *shardStateMachine) enterSegment(e *replication.Committed) {
	number := log.SegmentOf(e.Position)
	t := &m.currentSegment
	last := t.number.Load()
	if number == last {
		return
	}
	if t.complete {
		m.batch.PutSegment(m.shard.id, last, t.partitionSums(last))
		m.batch.Delete(m.shard.id, layout.SegmentKey(last))
	}
	m.rowBuffer = layout.AppendSegmentRow(m.rowBuffer[:0], e.Index)
	m.batch.Put(m.shard.id, layout.SegmentKey(number), m.rowBuffer)
	t.number.Store(number)
	t.complete, t.partitions = m.isNewSegment(number), t.partitions[:0]
	if !t.complete {
		m.batch.PutSegment(m.shard.id, number, nil)
	}
}

// isNewSegment reports whether the index surely knows no entry of the shard in a segment. A restore may have found
// backfilled entries in the segments that Raft's entries go through next.
func (m *shardStateMachine) isNewSegment(number int64) bool {
	db := m.shard.broker.config.Index
	_, entered, rowErr := db.Get(m.shard.id, layout.SegmentKey(number)) // first: the cleaner may turn the row into sums meanwhile
	sums, sumsErr := db.Segment(number)
	return sumsErr == nil && rowErr == nil && !entered && len(sums[m.shard.id]) == 0
}

func (s *segmentSummary) partitionSums(number int64) []index.SegmentPartition {
	sums := make([]index.SegmentPartition, 0, len(s.partitions))
	for _, p := range s.partitions {
		if tally := &p.applying.summary; tally.segment == number {
			sums = append(sums, tally.sum)
		}
	}
	layout.SortSums(sums)
	return sums
}

// addToSegmentSummary adds a run, the latest of whose own timestamps is given, to the sums.
func (m *shardStateMachine) addToSegmentSummary(p *partitionState, run index.Run, latest int64) {
	tally, number := &p.applying.summary, m.currentSegment.number.Load()
	if tally.segment != number {
		*tally = partitionSummary{segment: number, sum: index.SegmentPartition{Partition: p.id, MaxTimestamp: layout.NoTimestamp}}
		m.currentSegment.partitions = append(m.currentSegment.partitions, p)
	}
	tally.sum.NextOffset = max(tally.sum.NextOffset, run.Last+1) // rewritten runs have older offsets
	tally.sum.MaxTimestamp = max(tally.sum.MaxTimestamp, latest)
	tally.sum.Bytes += int64(run.Bytes)
}

// SummarizeSegment implements cleaner.Shard. The index does not know what a segment holds of the shard when a start
// interrupted the summing, of which a row is left, or when the shard had no entries there.
func (s *shard) SummarizeSegment(number int64) ([]index.SegmentPartition, error) {
	_, ok, err := s.broker.config.Index.Get(s.id, layout.SegmentKey(number))
	if err != nil {
		return nil, err
	}
	if !ok {
		return s.scanSegment(number)
	}
	sums, err := s.summarizeFinal(number)
	if err != nil {
		return nil, fmt.Errorf("shard %d: %w", s.id, err)
	}
	return sums, s.machine.updateIndex(func(b *index.Batch) {
		b.PutSegment(s.id, number, sums)
		b.Delete(s.id, layout.SegmentKey(number))
	})
}

// summarizeFinal makes the sums of a sealed segment from the shard's entries in it that were not truncated. Those that are not
// applied yet count too, since the sums are stored.
func (s *shard) summarizeFinal(number int64) ([]index.SegmentPartition, error) {
	entries := s.broker.config.Log.Shard(s.id)
	type entryID struct {
		index record.Index
		term  record.Term
	}
	stored := map[entryID]bool{} // positions do not tell: Scan prefers a backfilled copy in another segment
	err := entries.ScanSegment(number, func(e log.EntryInfo, _ []byte) error {
		stored[entryID{e.Index, e.Term}] = true
		return nil
	})
	sums := layout.SegmentSums{}
	if err == nil {
		low, high := entries.IndexesIn(number)
		err = entries.Scan(low, high, func(e log.EntryInfo, tail []byte) error {
			if !stored[entryID{e.Index, e.Term}] {
				return nil
			}
			return addToSums(sums, e, tail)
		})
	}
	if err != nil {
		return nil, fmt.Errorf("sum up segment %d: %w", number, err)
	}
	return sums.List(), nil
}

// HasCommandsAfter implements cleaner.Shard. Raft's other entries do not count: an idle shard never applies them.
func (s *shard) HasCommandsAfter(number int64, entry record.Index) (bool, error) {
	entries := s.broker.config.Log.Shard(s.id)
	low, high := entries.IndexesIn(number)
	if high <= entry {
		return false, nil
	}
	found := errors.New("found a command")
	err := entries.Scan(max(low, entry+1), high, func(e log.EntryInfo, tail []byte) error {
		if isCommand(e, tail) {
			return found
		}
		return nil
	})
	if errors.Is(err, found) {
		return true, nil
	}
	return false, err
}

// isCommand reports whether an entry is of Raft's kind 0, the only one that holds batches.
func isCommand(e log.EntryInfo, tail []byte) bool { return e.Kind == 0 && len(tail) > 0 }

// scanSegment makes the sums of one segment of which the index has none. Usually the shard has no batches there, but a node
// that catches up also has entries in its log before they are applied.
func (s *shard) scanSegment(number int64) ([]index.SegmentPartition, error) {
	sums := layout.SegmentSums{}
	add := func(e log.EntryInfo, tail []byte) error { return addToSums(sums, e, tail) }
	if err := s.broker.config.Log.Shard(s.id).ScanSegment(number, add); err != nil {
		return nil, fmt.Errorf("sum up segment %d: %w", number, err)
	}
	return sums.List(), nil
}

// addToSums adds an entry of the log.
func addToSums(s layout.SegmentSums, e log.EntryInfo, b []byte) error {
	if !isCommand(e, b) {
		return nil
	}
	footer, err := record.ParseFooter(b)
	if err != nil {
		return fmt.Errorf("entry %d: %w", e.Index, err)
	}
	s.Add(footer)
	return nil
}
