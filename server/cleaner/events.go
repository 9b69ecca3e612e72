package cleaner

import "github.com/stela-db/stela/log/record"

// An EventSummary is what only the entries of a segment tell about a partition with streams.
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
