package timers

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

const (
	page = 256 // timers fired together
	// maxSleep bounds a sleep, because the wall clock may jump while the loop sleeps.
	maxSleep = time.Second
	// The pause before a timer that has stayed pending is tried again doubles between these two.
	minBackoff = 200 * time.Millisecond
	maxBackoff = 30 * time.Second
)

// Config has what a Loop works with.
type Config struct {
	Database *state.Database
	Names    []Name
	Horizon  *Horizon
	Now      func() time.Time
	// Owns reports whether this instance fires the timers of a stream.
	Owns func(stream string) bool
	// Fire queues a timer in its stream. It calls done once, and says whether the handler has failed.
	Fire func(t Timer, done func(failed bool))
}

// A Loop fires the timers of an instance's streams when they are due.
type Loop struct {
	config Config
	alarm  alarm
	// retries has the timers that were fired and are still pending. Only the goroutine of Run uses it.
	retries map[id]retry

	others  atomic.Bool             // A timer of another instance is due.
	oldest  atomic.Pointer[Timer]   // the earliest due timer of the last scan, or nil
	failing atomic.Pointer[Failing] // sums up retries; nil if none has failed
}

// An id has the due time, so a timer that has moved does not inherit the pause of its former turn.
type id struct {
	stream, key string
	due         time.Time
}

func (t *Timer) id() id { return id{t.Stream, t.Key, t.Due.UTC()} }

type retry struct {
	at      time.Time
	backoff time.Duration
	name    string
	failed  bool
}

// Failing counts the due timers whose handler failed in its last run.
type Failing struct {
	Count int
	Name  string // of one of them
}

// NewLoop returns a loop that does not run yet.
func NewLoop(config Config) *Loop {
	return &Loop{config: config, alarm: alarm{wake: make(chan struct{}, 1)}}
}

// Failing returns nil if no timer fails.
func (l *Loop) Failing() *Failing { return l.failing.Load() }

// Oldest returns the earliest timer of this instance that is due and has not ended, or nil.
func (l *Loop) Oldest() *Timer { return l.oldest.Load() }

// WaitsForOthers reports whether a timer of another instance is due.
func (l *Loop) WaitsForOthers() bool { return l.others.Load() }

// Rescan makes the loop look at all timers again, after a change that may concern any stream.
func (l *Loop) Rescan() { l.alarm.advance(time.Time{}) }

// Touch tells the loop about the due times in folded records.
func (l *Loop) Touch(records []client.Record) {
	for i := range records {
		if !outbox.IsRecord(&records[i]) {
			continue
		}
		changes, _ := outbox.Decode(records[i].Value) // The fold has parked a record that cannot be decoded.
		for _, c := range changes {
			if c.Due != nil {
				l.alarm.advance(*c.Due)
			}
		}
	}
}

// Run fires timers until ctx ends, and then returns nil. It fails if the database does.
func (l *Loop) Run(ctx context.Context) error {
	l.retries = map[id]retry{}
	defer l.failing.Store(nil)
	defer l.oldest.Store(nil)
	for l.Rescan(); ctx.Err() == nil; {
		now := l.config.Now()
		if wait := l.alarm.remaining(now); wait > 0 {
			select {
			case <-ctx.Done():
			case <-l.alarm.wake:
			case <-time.After(min(wait, maxSleep)):
			}
			continue
		}
		due, wait, err := l.scan(now)
		if err != nil {
			return err
		}
		if len(due) > 0 {
			wait = 0
			l.fire(ctx, l.awaitHorizon(ctx, due))
		}
		l.alarm.advance(now.Add(wait))
	}
	return nil
}

// scan returns the timers to fire now, and the time until the next one.
func (l *Loop) scan(now time.Time) (due []Timer, wait time.Duration, err error) {
	tx := l.config.Database.Begin()
	defer tx.Discard()
	wait = scanPeriod
	retries, others := map[id]retry{}, false
	var oldest *Timer
	defer func() { l.others.Store(others); l.oldest.Store(oldest) }()
	for t := range All(tx, l.config.Names) {
		if t.Due.After(now) {
			wait = min(wait, t.Due.Sub(now))
			break
		}
		if !l.config.Owns(t.Stream) {
			others, wait = true, min(wait, maxSleep)
			continue
		}
		if oldest == nil {
			oldest = new(t)
		}
		if len(due) == page {
			// The rest was not visited, so its delays must stay.
			return due, 0, tx.Err()
		}
		r, tried := l.retries[t.id()]
		if tried {
			retries[t.id()] = r
		}
		if r.at.After(now) {
			wait = min(wait, r.at.Sub(now))
		} else {
			due = append(due, t)
		}
	}
	l.retries = retries
	l.countFailing()
	return due, wait, tx.Err()
}

// awaitHorizon returns those of some timers that the horizon covers. It gives up after maxSleep, because the timers
// may have ended in the meantime.
func (l *Loop) awaitHorizon(ctx context.Context, due []Timer) []Timer {
	for started := time.Now(); time.Since(started) < maxSleep; {
		l.config.Horizon.Advance(ctx, due)
		covered := slices.DeleteFunc(slices.Clone(due), func(t Timer) bool { return !l.config.Horizon.Covers(&t) })
		if len(covered) > 0 || !pause(ctx) {
			return covered
		}
	}
	return nil
}

// fire queues timers, and waits for their decisions until ctx ends.
func (l *Loop) fire(ctx context.Context, due []Timer) {
	type outcome struct {
		timer  *Timer
		failed bool
	}
	outcomes := make(chan outcome, len(due))
	for i := range due {
		l.config.Fire(due[i], func(failed bool) { outcomes <- outcome{&due[i], failed} })
	}
	anyFailed := false
	for range due {
		select {
		case <-ctx.Done():
			return
		case o := <-outcomes:
			of := o.timer.id()
			backoff := min(max(2*l.retries[of].backoff, minBackoff), maxBackoff)
			l.retries[of] = retry{l.config.Now().Add(backoff), backoff, o.timer.Declared, o.failed}
			anyFailed = anyFailed || o.failed
		}
	}
	if anyFailed { // With many such timers, no scan may reach the end.
		l.countFailing()
	}
}

func (l *Loop) countFailing() {
	var failing *Failing
	for _, r := range l.retries {
		if !r.failed {
			continue
		}
		if failing == nil {
			failing = &Failing{}
		}
		failing.Count, failing.Name = failing.Count+1, max(failing.Name, r.name)
	}
	l.failing.Store(failing)
}
