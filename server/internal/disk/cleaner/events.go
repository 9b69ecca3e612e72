package cleaner

import (
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// maxSearchedOffsets is how far from its start a rewritten partition is searched for the runs in a segment.
const maxSearchedOffsets = 1 << 16

// needsSummary reports whether such a search, over that many offsets, should begin at EventSummary.First.
// Otherwise the work for all segments of a long history would be quadratic. Compaction leaves few runs.
func needsSummary(options *meta.TopicOptions, offsets record.Offset) bool {
	return options.EventStore || !options.Compact && offsets > maxSearchedOffsets
}

// An EventSummary is what only the entries of a segment tell about a partition.
type EventSummary struct {
	First       record.Offset // no earlier one is in the segment. Events never expire, so a search from the start would take ever longer
	FooterBytes int64         // that its events need beside their batches, mostly for versions
}

// eventSummaries keeps the summaries of the sealed segment that was asked for last, since it takes a scan to make them. With an error,
// a summary is empty.
type eventSummaries struct {
	segment int64
	byShard map[record.Shard]map[record.Partition]EventSummary
}

func (e *eventSummaries) get(s Shard, segment int64, partition record.Partition) (EventSummary, error) {
	if e.byShard == nil || e.segment != segment {
		e.segment, e.byShard = segment, map[record.Shard]map[record.Partition]EventSummary{}
	}
	summaries, ok := e.byShard[s.ID()]
	if !ok {
		var err error
		if summaries, err = s.SummarizeEvents(segment); err != nil {
			return EventSummary{}, err
		}
		e.byShard[s.ID()] = summaries
	}
	return summaries[partition], nil
}
