package parking

import (
	"fmt"

	"github.com/stela-db/stela/services/state"
)

// A Folder folds a parked event into a transaction. Otherwise it returns the reason why it has not tried, or the
// error of a fold that may have written some of its rows.
type Folder func(tx *state.Tx, p *state.Parked) (reason string, err error)

// Replay folds the parked events of a stream, or of all streams, in order up to the first that still cannot be folded.
// It returns how many were folded.
func (l *Lot) Replay(only *state.Stream, fold Folder) (int, error) {
	l.config.Fold.Lock()
	defer l.config.Fold.Unlock()
	if only != nil {
		return l.replay(*only, fold)
	}
	total := 0
	tx := l.config.Database.Begin()
	defer tx.Discard()
	for stream := range tx.ParkedStreams(state.ParkedEvents) {
		n, err := l.replay(stream, fold)
		if total += n; err != nil {
			return total, err
		}
	}
	return total, tx.Err()
}

func (l *Lot) replay(stream state.Stream, fold Folder) (total int, err error) {
	for limit := pageSize; ; {
		tx := l.config.Database.Begin()
		n, full := 0, false
		var stuck *state.Parked // the first that still cannot be folded, if the reason has changed
		var foldErr error
		for p := range tx.Parked(state.ParkedEvents, stream) {
			if full = n == limit; full {
				break
			}
			if !tx.IsDropped(p.RecordPosition) {
				var reason string
				if reason, foldErr = fold(tx, &p); foldErr != nil {
					reason = foldErr.Error()
				}
				if reason != "" {
					if reason != p.Reason {
						p.Reason, stuck = reason, &p
					}
					break
				}
			}
			tx.Unpark(state.ParkedEvents, stream, p.RecordPosition)
			n++
		}
		if foldErr != nil {
			tx.Discard()
			if n > 0 { // The ones before it are folded again.
				limit = n
				continue
			}
			tx = l.config.Database.Begin()
		}
		if stuck == nil && n == 0 {
			tx.Discard()
			return total, tx.Err()
		}
		if stuck != nil {
			tx.Park(state.ParkedEvents, stream, *stuck)
		}
		if l.events.Load() > int64(n) {
			tx.SetParkedOffsets()
		}
		if err := tx.Commit(); err != nil {
			return total, fmt.Errorf("%s: replay: %w", l.config.Service, err)
		}
		l.count(&l.events, -int64(n))
		limit = pageSize
		if total += n; !full {
			return total, nil
		}
	}
}

// RemoveEvents removes all parked events of a stream in a fold's transaction, and returns how many.
func RemoveEvents(tx *state.Tx, stream state.Stream) (count int64) {
	for p := range tx.Parked(state.ParkedEvents, stream) {
		tx.Unpark(state.ParkedEvents, stream, p.RecordPosition)
		count++
	}
	return count
}
