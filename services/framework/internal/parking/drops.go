package parking

import (
	"fmt"
	"sync/atomic"

	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// IsDropped reports whether the fold has to skip an event.
func (l *Lot) IsDropped(tx *state.Tx, at state.RecordPosition) bool {
	return l.dropped.Load() && tx.IsDropped(at)
}

// MarkDropped makes the fold skip an event for good.
func (l *Lot) MarkDropped(tx *state.Tx, at state.RecordPosition) {
	tx.Drop(at)
	l.dropped.Store(true)
}

// DropUnread marks those of some events that the fold has not reached. It reports whether the fold has passed one that
// is not marked.
func (l *Lot) DropUnread(positions []state.RecordPosition) (passed bool, err error) {
	l.config.Fold.Lock()
	defer l.config.Fold.Unlock()
	tx := l.config.Database.Begin()
	folded := tx.Folded()
	for _, at := range positions {
		switch {
		case tx.IsDropped(at):
		case progress.IsBelow(at, folded):
			passed = true
		default:
			l.MarkDropped(tx, at)
		}
	}
	return passed, tx.Commit()
}

// DropEvents removes the parked events that match, marks them as dropped, and returns how many.
func (l *Lot) DropEvents(match func(*state.Parked) bool) (int, error) {
	l.config.Fold.Lock()
	defer l.config.Fold.Unlock()
	return l.drop(state.ParkedEvents, &l.events, match)
}

// DropInputs removes the parked inputs that match, and returns how many.
func (l *Lot) DropInputs(match func(*state.Parked) bool) (int, error) {
	l.inputsMu.Lock()
	defer l.inputsMu.Unlock()
	return l.drop(state.ParkedInputs, &l.inputs, match)
}

func (l *Lot) drop(kind state.Queue, number *atomic.Int64, match func(*state.Parked) bool) (total int, err error) {
	for {
		n := 0
		tx := l.config.Database.Begin()
		for queue := range tx.ParkedStreams(kind) {
			for p := range tx.Parked(kind, queue) {
				if n < pageSize && match(&p) {
					tx.Unpark(kind, queue, p.RecordPosition)
					if n++; kind == state.ParkedEvents {
						l.MarkDropped(tx, p.RecordPosition)
					} else {
						l.setHoles(queue, &p, false)
					}
				}
			}
			if n == pageSize {
				break
			}
		}
		if err := tx.Commit(); err != nil {
			return total, fmt.Errorf("%s: drop: %w", l.config.Service, err)
		}
		l.count(number, -int64(n))
		if total += n; n < pageSize {
			return total, nil
		}
	}
}
