package cleaner

import (
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// minDenseBytes is how much a topic must grow between two turns to be passed over as a whole. A few
// records lie close together by chance.
const minDenseBytes = 1 << 20

// Appended sums up consecutive runs that were appended to a partition. The zero value has none.
type Appended struct {
	first, end record.Offset
	spread
}

// Add adds the next run.
func (a *Appended) Add(run *index.Run) {
	if a.bytes == 0 {
		a.first = run.First
	}
	a.end = run.Last + 1
	a.include(spreadOf(run))
}

// A spread says how many bytes some runs occupy in which part of the log.
type spread struct {
	bytes     int64
	low, high record.Position
}

func spreadOf(run *index.Run) spread { return spread{log.Footprint(run), run.Position, run.Position} }

func (s *spread) include(other spread) {
	switch {
	case s.bytes == 0:
		*s = other
	case other.bytes > 0:
		*s = spread{s.bytes + other.bytes, min(s.low, other.low), max(s.high, other.high)}
	}
}

// isDense reports whether a topic fills this part of the log, if the runs are that share of the topic.
func (s *spread) isDense(l *log.Log, share float64) bool {
	return float64(s.bytes)/share >= log.DenseShare*float64(l.Distance(s.low, s.high))
}

// passOver moves the cursor past runs that need no gathering, unless a group before them still may.
func (c *gatherCursor) passOver(a Appended) {
	if a.first-max(c.offset, c.settled) < minGatheredRuns {
		c.offset = max(c.offset, a.end)
	}
}
