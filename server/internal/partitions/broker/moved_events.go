package broker

import (
	"fmt"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// An entry stores what its batches lack: the events' versions, tags and append time. A rewrite that
// moves events carries these as commands. Replicas do not apply them, since the index has them
// already. They serve index rebuilds, and reads of a stream until a time.

// ReadEventCommands implements cleaner.Shard.
func (s *shard) ReadEventCommands(run *index.Run) (commands []byte, read int, err error) {
	if err := s.checkMovable(run); err != nil {
		return nil, 0, err
	}
	tail, f, err := s.readTail(run)
	if err != nil {
		return nil, 0, err
	}
	defer f.Release()
	footer, err := record.ParseFooter(tail)
	if err != nil {
		return nil, 0, fmt.Errorf("entry %d: %w", run.Index, err)
	}
	times, err := layout.AppendTimes(run, footer)
	if err != nil {
		return nil, 0, fmt.Errorf("entry %d: %w", run.Index, err)
	}
	for _, t := range times {
		commands = t.Append(commands)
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
		summary.FooterBytes += record.RowBytes + record.CommandHeaderBytes + layout.AppendTimeBytes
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
