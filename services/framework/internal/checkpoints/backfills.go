package checkpoints

import (
	"maps"
	"slices"
)

// A Backfill says that all streams which the entry's partition had at some time have taken a backfill. Older instances
// may still create streams that need it.
type Backfill struct {
	Name string `json:"name"`
	// Ended says instead that no stream takes the backfill any more. The first instance of a release that ends it
	// writes that before it creates a stream; see deploy.Component.EndingBackfills.
	Ended bool `json:"ended,omitempty"`
}

// backfillProgress is what the log has about one backfill.
type backfillProgress struct {
	finished []int32 // partitions
	hasEnded bool
}

// applyBackfill needs l.mu.
func (l *Log) applyBackfill(b *Backfill, partition int32) {
	p := l.backfills[b.Name]
	if b.Ended {
		p.hasEnded = true
	} else if !slices.Contains(p.finished, partition) {
		p.finished = append(p.finished, partition)
	}
	l.backfills[b.Name] = p
}

// HasFinished reports whether a backfill has finished in a partition.
func (l *Log) HasFinished(backfill string, partition int32) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.backfills[backfill].finished, partition)
}

// HasEnded reports whether no stream takes a backfill any more.
func (l *Log) HasEnded(backfill string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.backfills[backfill].hasEnded
}

// Backfills returns the backfills that have finished in all of so many partitions but not ended, and the ended ones.
func (l *Log) Backfills(partitions int32) (finished, ended []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(l.backfills)) {
		if p := l.backfills[name]; p.hasEnded {
			ended = append(ended, name)
		} else if len(p.finished) >= int(partitions) {
			finished = append(finished, name)
		}
	}
	return finished, ended
}
