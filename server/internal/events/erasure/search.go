package erasure

import (
	"slices"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// A search finds the dead batches of event stores in one segment.
type search struct {
	*purger
	ordered map[record.Partition]bool // the partitions with purge orders, also of deleted topics
	term    record.Term               // of the newest order
	applied record.Index              // read before any lookup, so the index knows at least this entry

	deadSince record.Index // all that was found is dead from this entry on
	undecided bool         // some batches can die without a call of OnRewrite for this segment

	spared    sparedOffsets
	live      map[record.Partition]liveRun // the last one that each partition's dead batches were compared with
	liveBytes int                          // of live
}

// filter implements log.PurgeFilter.
func (s *search) filter(e log.EntryInfo, footer record.Footer) ([]byte, error) {
	var dead []record.Partition
	for i := range footer.BatchCount() {
		row := footer.Batch(i)
		if i > 0 && footer.Batch(i-1).Partition == row.Partition || !s.hasEvents(row.Partition) {
			continue
		}
		isDead, err := s.isDead(e, &row)
		if err != nil {
			return nil, err
		}
		if isDead && !s.spares(e, footer, i) {
			dead = append(dead, row.Partition)
		}
	}
	if !s.dropsReasons(e, footer) && dead == nil {
		return nil, nil
	}
	return footerWithout(footer, dead), nil
}

// hasReasons reports whether an earlier release has stored workers' errors in a command.
func hasReasons(command record.Command) (record.Partition, bool) {
	if command.Kind != kinds.CommandQueue {
		return 0, false
	}
	partition, cleaned := delivery.WithoutReasons(command.Body)
	return partition, cleaned != nil
}

// dropsReasons reports whether an entry has workers' errors that may quote events, and can lose them now.
func (s *search) dropsReasons(e log.EntryInfo, footer record.Footer) bool {
	for command := range footer.Commands() {
		switch partition, ok := hasReasons(command); {
		case !ok || !s.hasEvents(partition):
		case e.Index <= s.applied:
			s.deadSince = max(s.deadSince, e.Index)
			return true
		case e.Term < s.term: // It is superseded.
			return true
		default:
			s.undecided = true
		}
	}
	return false
}

// hasEvents reports whether to search a partition. It includes event stores without erasures, so
// that their first erasure needs no new search of the whole log.
func (s *search) hasEvents(partition record.Partition) bool {
	if topic, _ := s.View().Partition(partition); s.ordered[partition] || topic != nil && topic.Options.EventStore {
		return true
	}
	s.searched.ignored[partition] = true
	return false
}

// isDead reports whether the run that begins with a batch will never be read from this entry.
func (s *search) isDead(e log.EntryInfo, first *record.BatchInfo) (bool, error) {
	if e.Index > s.applied {
		// Terms never fall, so an entry of an earlier term than the order's cannot follow it. The
		// others were proposed after the events were redacted.
		superseded := e.Term < s.term
		s.undecided = s.undecided || !superseded
		return superseded, nil
	}
	runs, err := s.Index.Runs(first.Partition, first.BaseOffset, 1, nil)
	if err != nil {
		return false, err
	}
	if len(runs) > 0 && runs[0].Index == e.Index {
		if live, err := s.isCopyOf(e, &runs[0]); err != nil || live {
			return false, err
		}
	}
	_, _, changed, err := s.Shard.LastLogStart(first.Partition) // after the lookup, so it covers what that saw
	s.deadSince = max(s.deadSince, changed, e.Index)
	return true, err
}

// isCopyOf tells the entry of a live run from a superseded one with the same index. A node that has
// installed a snapshot can have the live one twice, and a rebuilt index may choose either copy.
func (s *search) isCopyOf(e log.EntryInfo, run *index.Run) (bool, error) {
	if e.Position == run.Position {
		return true, nil
	}
	tail, f, err := s.log.ReadTail(run.Index, run.Position)
	if err != nil {
		return false, err
	}
	defer f.Release()
	footer, err := record.ParseFooter(tail)
	same := footer.Term == e.Term
	s.undecided = s.undecided || same
	return same, err
}

// footerWithout returns the footer without these partitions' rows and commands, so that an index
// rebuild cannot find their runs. For them it is as if the entry's segment had been removed.
// The workers' errors that earlier releases have stored go too.
func footerWithout(footer record.Footer, dead []record.Partition) []byte {
	var rows []record.BatchInfo
	for i := range footer.BatchCount() {
		if row := footer.Batch(i); !slices.Contains(dead, row.Partition) {
			rows = append(rows, row)
		}
	}
	var commands []byte
	for command := range footer.Commands() {
		partition, ofEvents := streams.PartitionOf(command)
		if command.Kind == kinds.CommandRewrite || ofEvents && slices.Contains(dead, partition) { // A rewrite has one run.
			continue
		}
		if command.Kind == kinds.CommandQueue {
			if _, cleaned := delivery.WithoutReasons(command.Body); cleaned != nil {
				command.Body = cleaned
			}
		}
		commands = record.AppendCommand(commands, command.Kind, command.Body)
	}
	return record.AppendFooter(nil, rows, commands, footer.Term)
}
