package recordcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/fetchgap"
)

// A startPosition says where reading starts in each partition.
type startPosition struct {
	at     int64 // an offset, or one of the values below
	before int64 // with fromEnd: the number of offsets before the end
	time   int64 // with fromTime: milliseconds since 1970
}

const (
	fromStart = -1
	fromEnd   = -2
	fromTime  = -3
)

// parseStartPosition returns the start position that the flags ask for.
func (c *consume) parseStartPosition() (startPosition, error) {
	switch {
	case c.tail < 0 || c.count < 0:
		return startPosition{}, command.Usagef("--tail and --count take positive numbers")
	case c.fromTime != "":
		at, err := cli.ParsePastTime(c.fromTime, time.Now())
		if err != nil {
			return startPosition{}, command.Usage(fmt.Errorf("--from-time: %w", err))
		}
		return startPosition{at: fromTime, time: at}, nil
	case c.fromBeginning || cli.IsStart(c.offset) || c.offset == "" && c.group != "":
		return startPosition{at: fromStart}, nil
	case c.tail > 0:
		return startPosition{at: fromEnd, before: c.tail}, nil
	case c.offset == "" && c.exit:
		return startPosition{}, command.Usagef("--exit prints nothing when reading starts at the end; add --from-beginning, --offset, --from-time or --tail")
	case c.offset == "" || cli.IsEnd(c.offset):
		return startPosition{at: fromEnd}, nil
	}
	n, err := strconv.ParseInt(c.offset, 10, 64)
	if err != nil {
		return startPosition{}, command.Usagef("--offset is %q; use start, end, N or -N", c.offset)
	}
	if n < 0 {
		return startPosition{at: fromEnd, before: -n}, nil
	}
	return startPosition{at: n}, nil
}

// resetOffset returns where a group starts in partitions without a committed offset.
func (s startPosition) resetOffset() kgo.Offset {
	switch s.at {
	case fromStart:
		return kgo.NewOffset().AtStart()
	case fromEnd:
		return kgo.NewOffset().AtEnd().Relative(-s.before)
	case fromTime:
		return kgo.NewOffset().AfterMilli(s.time)
	}
	return kgo.NewOffset().At(s.at)
}

// partitionRanges has the offsets to read, by partition.
type partitionRanges map[int32]*offsetRange

type offsetRange struct {
	first      int64 // the partition's first offset
	begin, end int64 // read [begin, end)
}

// spans returns the ranges from the start position to the current end of each partition.
func (c *consume) spans(ctx context.Context, adm *kadm.Client, from startPosition) (partitionRanges, error) {
	details, err := command.DescribeTopics(ctx, adm, []string{c.topic})
	if err != nil {
		return nil, err
	}
	for _, partition := range c.partitions {
		if _, ok := details[0].Partitions[partition]; !ok {
			return nil, fmt.Errorf("topic %s has no partition %d; it has %d, numbered from 0", c.topic, partition, len(details[0].Partitions))
		}
	}
	starts, err := cli.ListOffsets(ctx, adm.ListStartOffsets, c.topic)
	if err != nil {
		return nil, err
	}
	ends, err := c.endOffsets(ctx, adm, from)
	if err != nil {
		return nil, err
	}
	var times kadm.ListedOffsets
	if from.at == fromTime {
		if times, err = cli.ListOffsets(ctx, command.OffsetsAfter(adm, from.time), c.topic); err != nil {
			return nil, err
		}
	}
	result := partitionRanges{}
	ends.Each(func(end kadm.ListedOffset) {
		if len(c.partitions) > 0 && !slices.Contains(c.partitions, end.Partition) {
			return
		}
		start, _ := starts.Lookup(c.topic, end.Partition)
		s := &offsetRange{first: start.Offset, begin: max(from.at, start.Offset), end: end.Offset}
		switch from.at {
		case fromEnd:
			s.begin = max(end.Offset-from.before, start.Offset)
		case fromTime:
			at, _ := times.Lookup(c.topic, end.Partition)
			s.begin = max(at.Offset, start.Offset)
		}
		result[end.Partition] = s
	})
	if c.group != "" {
		moved, err := result.startAtCommitted(ctx, c.Globals, c.group, c.topic)
		if err != nil {
			return nil, err
		}
		if moved && (c.fromBeginning || c.offset != "" || c.fromTime != "") {
			fmt.Fprintln(c.Err, cli.NoteLine("group %s resumes from its committed offsets, not from the given start; move it with 'stela group seek', or omit --group", c.group))
		}
	}
	if from.at < 0 {
		return result, nil
	}
	return result, result.checkEnds(c.topic)
}

// endOffsets returns the ends of the partitions. For committed records, an open transaction is the end.
func (c *consume) endOffsets(ctx context.Context, adm *kadm.Client, from startPosition) (kadm.ListedOffsets, error) {
	ends, err := cli.ListOffsets(ctx, adm.ListEndOffsets, c.topic)
	if err != nil || !c.committed {
		return ends, err
	}
	stable, err := c.StableOffsets(ctx, adm, ends)
	if err != nil || from.at < 0 {
		return stable, err
	}
	for partition, end := range stable[c.topic] { // An offset inside an open transaction is not beyond the end.
		end.Offset = max(end.Offset, min(from.at, ends[c.topic][partition].Offset))
		stable[c.topic][partition] = end
	}
	return stable, nil
}

// dropAborted removes the ranges of which only aborted records are left.
func (p partitionRanges) dropAborted(ctx context.Context, cl *kgo.Client, topic string) {
	for partition, span := range p {
		span.begin = fetchgap.End(ctx, cl, topic, partition, span.begin, span.end)
	}
	p.dropEmpty()
}

// checkEnds returns an error if a range begins after the end of its partition.
func (p partitionRanges) checkEnds(topic string) error {
	for _, partition := range slices.Sorted(maps.Keys(p)) {
		if span := p[partition]; span.begin > span.end {
			return command.WithHint(fmt.Errorf("offset %d is beyond the end of %s partition %d, which is %d", span.begin, topic, partition, span.end),
				"use a smaller --offset or 'end', or select partitions with --partition")
		}
	}
	return nil
}

// startAtCommitted makes the ranges begin at the group's committed offsets, and reports whether that moved any.
func (p partitionRanges) startAtCommitted(ctx context.Context, g *cli.Globals, group, topic string) (moved bool, err error) {
	committed, err := g.FetchOffsets(ctx, group)
	if err != nil {
		return false, err
	}
	for partition, span := range p {
		if offset, ok := committed.Lookup(topic, partition); ok {
			begin := max(offset.At, span.first)
			moved = moved || begin != span.begin
			span.begin = begin
		}
	}
	return moved, nil
}

// dropCommitted removes the ranges that the group has committed completely, or that retention has removed.
func (p partitionRanges) dropCommitted(ctx context.Context, g *cli.Globals, adm *kadm.Client, group, topic string) error {
	starts, err := cli.ListOffsets(ctx, adm.ListStartOffsets, topic)
	if err != nil {
		return err
	}
	for partition, span := range p {
		if start, ok := starts.Lookup(topic, partition); ok {
			span.first = start.Offset
			span.begin = max(span.begin, span.first)
		}
	}
	if _, err := p.startAtCommitted(ctx, g, group, topic); err != nil {
		return err
	}
	p.dropEmpty()
	return nil
}

func (p partitionRanges) dropEmpty() {
	for partition, span := range p {
		if span.begin >= span.end {
			delete(p, partition)
		}
	}
}

// includes reports whether record is in the range of its partition. At the end of the range it removes the range.
func (p partitionRanges) includes(record *kgo.Record) bool {
	span, ok := p[record.Partition]
	if !ok {
		return false
	}
	if span.begin = record.Offset + 1; span.begin >= span.end {
		delete(p, record.Partition)
	}
	return record.Offset < span.end
}

func (p partitionRanges) assignment(topic string) map[string]map[int32]kgo.Offset {
	partitions := map[int32]kgo.Offset{}
	for partition, span := range p {
		partitions[partition] = kgo.NewOffset().At(span.begin)
	}
	return map[string]map[int32]kgo.Offset{topic: partitions}
}
