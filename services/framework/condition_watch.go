package framework

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/internal/fastjson"
	"github.com/stela-db/stela/services/state"
)

const (
	watchPeriod = time.Second
	// maxSamples bounds the states that are evaluated in each period.
	maxSamples = 16
	// standInLifetime is how long the status names a stand-in. Most are right, and no event says so.
	standInLifetime = 7 * 24 * time.Hour
	// searchShare is the inverse of the share of the time that the searches of the state may take.
	searchShare = 200
)

// A conditionWatch reports two faults of calls and timers that follow a condition. It changes nothing about them,
// and adds no work to a fold or a decision.
//
//   - A function reads the clock. It then gives another result for a state that the watch has kept.
//   - An earlier call or timer has stood in for the one that a stream asks for, which may have been another one.
type conditionWatch struct {
	*env

	touched atomic.Pointer[string] // a stream that was folded in this period; nil if there is none

	// These are used by run's goroutine only.
	samples    []sample
	nextSearch time.Time

	mu       sync.Mutex            // guards all below, which only run's goroutine writes
	impure   map[string]bool       // by a subject such as "call charge"
	standIns map[standIn]time.Time // the times of their events
}

// A sample is one state of a stream, with the first results of the calls' and timers' functions for it.
type sample struct {
	stream   string
	evaluate func() map[string]string
	first    map[string]string
}

type standIn struct{ stream, effect string }

func (w *conditionWatch) touch(records []client.Record) {
	if len(records) > 0 && w.touched.Load() == nil {
		w.touched.Store(new(string(records[len(records)-1].Key)))
	}
}

// run watches until ctx ends.
func (w *conditionWatch) run(ctx context.Context) {
	if w.definition.sampleOf == nil {
		return
	}
	_ = every(ctx, watchPeriod, func() error { // It ends only with ctx.
		tx := w.core.Database().Begin()
		defer tx.Discard() // The fold reports a state that cannot be read.
		if stream := w.touched.Swap(nil); stream != nil {
			w.addSample(tx, *stream)
		}
		if started := time.Now(); !started.Before(w.nextSearch) {
			w.search(tx)
			w.nextSearch = started.Add(searchShare * time.Since(started))
		}
		w.compareSamples()
		return nil
	})
}

// addSample replaces only the newest sample, because a function that reads just the date needs an old one.
func (w *conditionWatch) addSample(tx *state.Tx, stream string) {
	if evaluate := w.definition.sampleOf(tx, stream); evaluate != nil {
		w.samples = append(w.samples[:min(len(w.samples), maxSamples-1)], sample{stream, evaluate, evaluate()})
	}
}

func (w *conditionWatch) compareSamples() {
	for _, s := range w.samples {
		for subject, result := range s.evaluate() {
			if w.impure[subject] || result == s.first[subject] {
				continue
			}
			w.logger.Warn("a function gives different results for one state", "service", w.definition.Name, "stream", s.stream, "detail", impureDetail(subject))
			w.mu.Lock()
			w.impure[subject] = true
			w.mu.Unlock()
		}
	}
}

func impureDetail(subject string) string {
	return "the function of " + subject + " reads the clock or other changing data, so it may run too often or never: compute it from the state alone, or use NewCall or NewTimer"
}

// search finds the recent stand-ins. It also samples an overdue timer, since one that never fires causes no event.
func (w *conditionWatch) search(tx *state.Tx) {
	for in := range w.core.Timers(tx) {
		if in.Time.Before(w.now()) && !slices.ContainsFunc(w.samples, func(s sample) bool { return s.stream == in.Stream }) {
			w.addSample(tx, in.Stream)
		}
		break
	}
	found := map[standIn]time.Time{}
	for s, at := range allStandIns(tx) {
		if w.now().Sub(at) > standInLifetime {
			continue
		}
		if found[s] = at; !w.standIns[s].Equal(at) {
			w.logger.Warn("an earlier call or timer has counted for the one that a stream asks for; make up for it if it was another one",
				"service", w.definition.Name, "effect", s.effect, "stream", s.stream, "at", at)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.standIns = found
}

func (w *conditionWatch) addTo(status *Status) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, subject := range slices.Sorted(maps.Keys(w.impure)) {
		status.addDetail("%s", impureDetail(subject))
	}
	var newest standIn
	for s, at := range w.standIns {
		if cmp.Or(at.Compare(w.standIns[newest]), cmp.Compare(s.stream, newest.stream), cmp.Compare(s.effect, newest.effect)) > 0 {
			newest = s
		}
	}
	if len(w.standIns) > 0 {
		status.addDetail("an earlier %s has counted for the one that stream %q asks for; the service's log names all %d such cases",
			strings.Replace(newest.effect, ":", " ", 1), newest.stream, len(w.standIns))
	}
}

// sampleOf implements Definition.sampleOf. It keeps the state as JSON, because later folds change the row in place.
func (c *Entity[S]) sampleOf(tx *state.Tx, stream string) func() map[string]string {
	row, found := c.rows.Get(tx, stream)
	data, err := fastjson.Marshal(&row.State)
	if !found || err != nil {
		return nil
	}
	return func() (results map[string]string) {
		defer func() { _ = recover() }() // The fold has the same panic, and parks the event.
		s, err := unmarshal[S](c.name, data)
		if err != nil {
			return nil
		}
		results = map[string]string{}
		for i := range c.calls {
			subject := "call " + c.calls[i].effect.Name
			results[subject] = ""
			if request, wanted := c.calls[i].request(s); wanted {
				results[subject] = "wanted " + requestText(request)
			}
		}
		for _, t := range c.timers {
			subject := "timer " + t.name
			results[subject] = ""
			if at, set := t.at(s, time.Time{}); set {
				results[subject] = timeKey(at)
			}
		}
		return results
	}
}
