package framework

import (
	"time"

	"github.com/stela-db/stela/services/state"
)

// fullScanPeriod is the time between two scans of all calls or timers of an Entity. A scan also
// steps over every deleted row that Pebble has not compacted yet, so it is too slow for each fold.
const fullScanPeriod = 30 * time.Second

// A wakeup wakes one goroutine. It has a capacity of one.
type wakeup chan struct{}

func (s wakeup) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// findCalls brings the backlog up to date with the state.
func (w *worker) findCalls() error {
	touched, now := w.backlog.takeTouched(), w.now()
	scan := w.rescan.Swap(false) || !time.Now().Before(w.nextScan)
	if len(touched) == 0 && !scan {
		return nil
	}
	tx := w.core.Database().Begin()
	defer tx.Discard()
	if scan {
		w.scan(tx, now)
		return tx.Err()
	}
	for _, stream := range touched {
		_, pending := w.effect.intentOf(tx, stream)
		w.backlog.set(stream, w.isToCall(tx, stream, pending), now)
	}
	return tx.Err()
}

// isToCall reports whether this instance has to make a stream's call, and notes if another has.
func (w *worker) isToCall(tx *state.Tx, stream string, pending bool) bool {
	pending = pending && w.isWarm(stream) && w.core.mayCall(stream)
	if pending && !w.term.Load().owns(stream) {
		w.others[stream] = true
		return false
	}
	delete(w.others, stream)
	if pending && w.effect.queueOf != nil {
		w.backlog.setQueue(stream, w.effect.queueOf(tx, stream))
	}
	return pending
}

func (w *worker) scan(tx *state.Tx, now time.Time) {
	started, found := time.Now(), map[string]bool{}
	clear(w.others)
	for after, more := "", true; more; {
		page := w.effect.Pending(tx, after, effectPage)
		for i := range page {
			if after = page[i].Stream; w.isToCall(tx, after, true) {
				found[after] = true
				w.backlog.set(after, true, now)
			}
		}
		more = len(page) >= effectPage
	}
	w.backlog.keepOnly(found)
	pause := fullScanPeriod
	if w.effect.pendingOf == nil {
		// A Definition's Fold may ask for a call on another stream than the event's, which only a scan
		// finds. Those scans get at most 2 % of the time.
		pause = min(pause, max(minCallBackoff, 50*time.Since(started)))
	}
	w.nextScan = started.Add(pause)
}

// intentOf returns the pending call of one stream.
func (e *Effect) intentOf(tx *state.Tx, stream string) (Intent, bool) {
	if e.pendingOf != nil {
		return e.pendingOf(tx, stream)
	}
	for after := shortlyBefore(stream); ; {
		page := e.Pending(tx, after, 1)
		for i := range page {
			if page[i].Stream >= stream {
				return page[i], page[i].Stream == stream
			}
		}
		if len(page) == 0 || page[len(page)-1].Stream <= after {
			return Intent{}, false
		}
		after = page[len(page)-1].Stream
	}
}

// shortlyBefore returns a key below stream such that no UTF-8 text sorts between the two.
func shortlyBefore(stream string) string {
	last := len(stream) - 1
	if last < 0 || stream[last] == 0 {
		return stream[:max(last, 0)]
	}
	return stream[:last] + string([]byte{stream[last] - 1, 0xff})
}
