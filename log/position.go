package log

import (
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// SegmentOf returns the number of the segment that contains a position.
func SegmentOf(p record.Position) int64 {
	number, _ := segment.SplitPosition(p)
	return number
}

// Distance estimates the bytes of log between two positions, assuming full segments.
func (l *Log) Distance(from, to record.Position) int64 {
	first, start := segment.SplitPosition(from)
	last, end := segment.SplitPosition(to)
	return (last-first)*l.config.SegmentBytes + end - start
}

// BytesFrom estimates the bytes of log from an entry of the shard's Raft log on, without the newest one. It is 0 if that log does not
// have the entry.
func (s *Shard) BytesFrom(i record.Index) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry, last := s.window.at(i), s.window.at(s.window.last())
	if entry == nil || last == nil {
		return 0
	}
	return s.log.Distance(entry.position, last.position)
}

// TailLimit returns how much of the newest part of the log is kept in memory.
func (l *Log) TailLimit() int64 { return l.config.TailBytes }

// TailStart returns the position from which on the log is in memory.
func (l *Log) TailStart() record.Position { return l.tail.startPosition() }

// SegmentBytes returns the size of a full segment.
func (l *Log) SegmentBytes() int64 { return l.config.SegmentBytes }
