package framework

import (
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

const (
	strandedPeriod = 5 * time.Second // between two searches
	maxStranded    = 10_000          // rows that one search reads of each name
)

// A strandedWatch reports the pending calls and timers that this release does not declare. The check of a
// deployment cannot rule them out, because the instances of another release go on starting them during a rollout.
type strandedWatch struct {
	*env
	shared *sharedLog
	owner  *ownership

	found    atomic.Pointer[[]stranded]
	next     time.Time // used by the goroutine of search only
	warnings throttle
}

// stranded counts those of one name in the streams that the instance owns.
type stranded struct {
	deploy.Item
	count, due int // due counts only timers
	stream     string
	since      time.Time
}

// search reads nothing unless another release has declared a name that this one neither has nor retires.
func (w *strandedWatch) search() error {
	if !w.definition.isEntity || time.Now().Before(w.next) {
		return nil
	}
	now := w.now()
	w.next = time.Now().Add(strandedPeriod)
	tx := w.core.database.Begin()
	defer tx.Discard()
	var found []stranded
	for _, item := range (deploy.Component{Release: w.release.Release, Past: w.shared.Releases()}).Undeclared() {
		s := w.count(tx, item, now)
		if s.count == 0 {
			continue
		}
		for _, before := range w.current() {
			if before.Item == item {
				s.since = before.since
			}
		}
		if found = append(found, s); w.warnings.allows(item.Kind.Effect(item.Name)) {
			w.logger.Warn(item.Kind.Word()+"s wait for a release that declares them", "service", w.definition.Name, "effect", item.Name, "stream", s.stream, "count", s.count)
		}
	}
	w.found.Store(&found)
	return tx.Err()
}

func (w *strandedWatch) count(tx *state.Tx, item deploy.Item, now time.Time) stranded {
	s, effect, term, rows := stranded{Item: item, since: now}, item.Kind.Effect(item.Name), w.owner.term.Load(), 0
	for stream, queue := range outbox.Queues(tx, effect, "") {
		if term.owns(stream) {
			s.count, s.stream = s.count+queue.Length, stream
		}
		if rows++; rows == maxStranded {
			break
		}
	}
	for stream, alarm := range outbox.Alarms(tx, effect) {
		if rows++; alarm.Due.After(now) || rows == 2*maxStranded {
			break
		}
		if term.owns(stream) {
			s.due++
		}
	}
	return s
}

func (w *strandedWatch) current() []stranded {
	if found := w.found.Load(); found != nil {
		return *found
	}
	return nil
}

// addTo counts the calls as pending and the due timers as failing, so that the alerts for those apply.
func (w *strandedWatch) addTo(status *Status, now time.Time) {
	for _, s := range w.current() {
		if status.FailingTimers += s.due; s.Kind == deploy.Call {
			status.PendingCalls += int64(s.count)
			status.PendingSeconds = max(status.PendingSeconds, now.Sub(s.since).Seconds())
		}
		status.addDetail("%d %ss of %s wait: deploy a release that declares or retires the %[2]s", s.count, s.Kind.Word(), s.Name)
	}
}
