package broker

import "github.com/stela-db/stela/log/record"

const (
	// A partition whose next record lies minAheadBytes to maxAheadBytes of the log beyond that of the partition that is furthest
	// behind waits for that one. With equal shares of each answer the partitions of a topic drift apart, and then the same part
	// of the log is read once for each. One that is further away was not started together with the others.
	minAheadBytes = 16 << 20
	maxAheadBytes = 96 << 20
)

// locatePartitions returns where in the log the next record of each partition is, for those that are behind the newest runs: 0
// for others, nil when there are none.
func (f *fetchPass) locatePartitions(request *FetchRequest) []record.Position {
	if !f.multiplePartitions {
		return nil
	}
	var places []record.Position
	for i := range request.Partitions {
		p, offset := request.Partitions[i].Partition.state, request.Partitions[i].Offset
		p.mu.Lock()
		behind := p.loaded && offset >= p.row.LocalStart() && len(p.recent) > 0 && offset < p.recent[0].First
		p.mu.Unlock()
		if !behind {
			continue
		}
		runs, err := f.broker.config.Index.Runs(p.id, offset, 1, f.runs[:0])
		if f.runs = runs; err != nil || len(runs) == 0 || runs[0].IsCold() {
			continue // read will meet the same error
		}
		if places == nil {
			places = make([]record.Position, len(request.Partitions))
		}
		places[i] = runs[0].Position
		if f.furthestBehind == 0 || runs[0].Position < f.furthestBehind {
			f.furthestBehind = runs[0].Position
		}
	}
	return places
}

func (f *fetchPass) isAhead(place record.Position) bool {
	if place == 0 {
		return false
	}
	apart := f.broker.config.Log.Distance(f.furthestBehind, place)
	return apart > minAheadBytes && apart <= maxAheadBytes
}
