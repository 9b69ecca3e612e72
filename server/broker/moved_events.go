package broker

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/cleaner"
	"github.com/stela-db/stela/server/meta"
	"github.com/stela-db/stela/server/streams"
)

// An entry knows two things about events that their batches do not: their versions, and when they were appended. A rewrite that moves
// events carries both as commands. Replicas do not apply these, since the index has the versions already; they are there for whoever
// rebuilds an index or reads a stream until a time.

const appendTimeBytes = 16

func appendAppendTime(dst []byte, first record.Offset, time int64) []byte {
	var body [appendTimeBytes]byte
	binary.LittleEndian.PutUint64(body[:], uint64(first))
	binary.LittleEndian.PutUint64(body[8:], uint64(time))
	return record.AppendCommand(dst, kinds.CommandAppendTime, body[:])
}

// An appendTime says when the events from an offset on were appended, in milliseconds since 1970.
type appendTime struct {
	first record.Offset
	time  int64
}

// appendTimes returns when the events of a run were appended, by ascending offsets. footer is that of the run's entry.
func appendTimes(run *index.Run, footer record.Footer) ([]appendTime, error) {
	var times []appendTime
	for command := range footer.Commands() {
		if command.Kind != kinds.CommandAppendTime {
			continue
		}
		if len(command.Body) != appendTimeBytes {
			return nil, commandSizeError("append time", len(command.Body))
		}
		times = append(times, appendTime{record.Offset(binary.LittleEndian.Uint64(command.Body)), int64(binary.LittleEndian.Uint64(command.Body[8:]))})
	}
	if len(times) > 0 {
		return times, nil
	}
	s, err := stampOf(footer)
	return []appendTime{{run.First, s.time}}, err
}

// CanMoveEvents implements cleaner.Shard.
func (s *shard) CanMoveEvents() bool { return s.supports(meta.MovedEvents) }

// ReadEventCommands implements cleaner.Shard.
func (s *shard) ReadEventCommands(run *index.Run) (commands []byte, read int, err error) {
	tail, f, err := s.readTail(run)
	if err != nil {
		return nil, 0, err
	}
	defer f.Release()
	footer, err := record.ParseFooter(tail)
	if err != nil {
		return nil, 0, fmt.Errorf("entry %d: %w", run.Index, err)
	}
	times, err := appendTimes(run, footer)
	if err != nil {
		return nil, 0, fmt.Errorf("entry %d: %w", run.Index, err)
	}
	for _, t := range times {
		commands = appendAppendTime(commands, t.first, t.time)
	}
	for command := range footer.Commands() {
		if partition, ok := streams.PartitionOf(command); ok && partition == run.Partition { // an entry has one run of a partition
			commands = record.AppendCommand(commands, command.Kind, command.Body)
		}
	}
	return commands, len(tail), nil
}

// SummarizeEvents implements cleaner.Shard.
func (s *shard) SummarizeEvents(segment int64) (map[record.Partition]cleaner.EventSummary, error) {
	summaries := map[record.Partition]cleaner.EventSummary{}
	err := s.broker.config.Log.Shard(s.id).ScanSegment(segment, func(e log.EntryInfo, tail []byte) error {
		if !isCommand(e, tail) {
			return nil
		}
		footer, err := record.ParseFooter(tail)
		if err != nil {
			return fmt.Errorf("entry %d: %w", e.Index, err)
		}
		addEventSummaries(summaries, footer)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("sum up the events in segment %d: %w", segment, err)
	}
	return summaries, nil
}

func addEventSummaries(summaries map[record.Partition]cleaner.EventSummary, footer record.Footer) {
	for i := range footer.BatchCount() {
		row := footer.Batch(i)
		summary, seen := summaries[row.Partition]
		if !seen || row.BaseOffset < summary.First {
			summary.First = row.BaseOffset
		}
		summary.FooterBytes += record.RowBytes + record.CommandHeaderBytes + appendTimeBytes
		summaries[row.Partition] = summary
	}
	for command := range footer.Commands() {
		if partition, ok := streams.PartitionOf(command); ok {
			summary := summaries[partition]
			summary.FooterBytes += int64(record.CommandHeaderBytes + len(command.Body))
			summaries[partition] = summary
		}
	}
}
