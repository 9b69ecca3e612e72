package log

import (
	"slices"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// maxEntryLoaders bounds the reads that LoadEntries has in flight, since they compete with syncs.
const maxEntryLoaders = 4

// ReadInEntry is ReadSequential, but loads only the run's own entry. Its caller reads ahead with
// ReadPlan.LoadEntries, and so skips the entries of other shards and topics.
func (s *Shard) ReadInEntry(run *index.Run) ([]byte, *frame.Frame, error) {
	if payload, f, ok := s.cached(run.Position); ok {
		return slicePayload(payload, f, run.Index, run.Start, run.Bytes)
	}
	if b, f := s.log.readAhead.get(s.number, run, false); f != nil {
		return b, f, nil
	}
	return s.ReadRun(run)
}

// LoadEntries starts to load and verify the entries of the runs, oldest first, until it has added about
// ReadAheadBytes to the cache. It does not wait for them. The reads that follow report any error.
func (p *ReadPlan) LoadEntries() {
	if len(p.ranges) == 0 {
		return
	}
	positions := make([]record.Position, len(p.ranges))
	for i := range p.ranges {
		positions[i] = p.ranges[i].entry
	}
	slices.Sort(positions)
	a := p.log.readAhead
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.entryLoaders < maxEntryLoaders {
		a.entryLoaders++
		// A small cache must keep what the reader has not reached yet.
		room := min(int64(a.prefetchCount())*extentBytes, a.limit/4)
		go a.loadEntries(slices.Compact(positions), room) // It adds no extent after close, which waits for its current load.
	}
}

func (a *readAheadCache) loadEntries(positions []record.Position, room int64) {
	for ; len(positions) > 0 && room > 0; positions = positions[1:] {
		from, to := a.log.writer.nextReadable(positions[0])
		if from != positions[0] { // The segment was removed.
			continue
		}
		if e := a.addExtent(from, to, segment.Align, 0); e != nil {
			a.load(e)
			room -= e.memory // Only the load changes it.
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.entryLoaders--
}
