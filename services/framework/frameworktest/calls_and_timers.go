package frameworktest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/state"
)

// A response is on its way to the instance that has made the call.
type response struct {
	task

	caller *instance
	effect *framework.Effect
}

func (w *World) pending(i *instance, core *framework.Core, effect *framework.Effect) (intents []framework.Intent) {
	w.catchUp(i)
	w.read(core, func(tx *state.Tx) {
		intents = slices.DeleteFunc(effect.Pending(tx, "", math.MaxInt), func(intent framework.Intent) bool {
			return tx.IsParked(state.ParkedEvents, state.Stream{Topic: i.version.Topic, Key: intent.Stream})
		})
	})
	return intents
}

// callOut makes the calls that the inputs so far lead to. Half of the time, a timer beats their responses.
func (w *World) callOut(s step) {
	if w.drain(); w.makeCalls() && s.choice%2 == 1 {
		w.fireTimer(s)
	}
}

// makeCalls sends the pending calls of all owners, and reports whether there were any.
func (w *World) makeCalls() (called bool) {
	for _, s := range w.active() {
		for n := range s.owner.version.Calls() {
			effect := &s.owner.version.Calls()[n]
			for _, intent := range w.pending(s.owner, s.owner.core, effect) {
				if s.dutyOf(intent.Stream) != s {
					continue
				}
				if !slices.ContainsFunc(w.responses, func(r response) bool { return r.caller == s.owner && r.effect == effect && r.stream == intent.Stream }) {
					w.call(s.owner, effect, intent)
					called = true
				}
			}
		}
	}
	return called
}

func (w *World) call(i *instance, effect *framework.Effect, intent framework.Intent) {
	call := storedCall(i.core, &i.version.Definition, effect, intent)
	outcome, err := attempt(w.ctx, effect, intent, &call, w.attempted[intent.Cause.ID], w.now)
	w.attempted[intent.Cause.ID] = true
	if err != nil {
		w.tell("%s %s: calls %s, which fails: %v", i.name, intent.Stream, effect.Name, err)
		return
	}
	if report, givesUp := outcome.(*calls.Report); givesUp {
		in := effect.Input(intent, report)
		w.submit(i, &task{decided{intent.Stream, "note " + in.ID}, in, fmt.Sprint("gives up ", effect.Name, " ", report.Cause)})
		outcome = calls.Kept{}
	}
	t := task{decided{intent.Stream, "call " + effect.Name + intent.Cause.ID}, effect.Input(intent, outcome), effect.Name + " has failed"}
	if _, isKept := outcome.(calls.Kept); !isKept {
		w.tell("%s %s: calls %s %s", i.name, intent.Stream, effect.Name, intent.Row)
		text, _ := plainJSON(outcome) // A response need not have JSON.
		t.text = effect.Name + " responds " + string(text)
	}
	if i.holder != nil && slices.ContainsFunc(i.service.decisions[t.decided], hasEvents) {
		w.fail("%s %s has called %s again after its outcome was stored", i.service.name, intent.Stream, effect.Name)
	}
	w.responses = append(w.responses, response{t, i, effect})
}

func (w *World) respond(s step) {
	r, found := take(s, &w.responses)
	if !found {
		return
	}
	w.coverage.reach(r.caller.service, "Call", "", r.effect.Name)
	w.submit(r.caller, &r.task)
}

func (w *World) loseResponse(s step) {
	if r, found := take(s, &w.responses); found {
		w.tell("%s %s: the response of %s is lost", r.caller.name, r.stream, r.effect.Name)
	}
}

// firing names a timer together with the state of its stream. A handler that has done nothing is not
// asked again until that changes.
func (w *World) firing(s *duty, in *framework.Input) string {
	return fmt.Sprintln(s.owner.version == s.newest(), in.Type, in.ID, in.Stream, w.lengths[state.Stream{Topic: s.owner.version.Topic, Key: in.Stream}])
}

// nextTimer returns the earliest timer of all services.
func (w *World) nextTimer() (of *duty, next framework.Input, found bool) {
	for _, s := range w.active() {
		if s.owner.version.Topic == "" {
			continue
		}
		w.catchUp(s.owner)
		w.read(s.owner.core, func(tx *state.Tx) {
			for in := range s.owner.core.Timers(tx) {
				if s.dutyOf(in.Stream) == s && !s.fired[w.firing(s, &in)] {
					if !found || in.Time.Before(next.Time) {
						of, next, found = s, in, true
					}
					return
				}
			}
		})
	}
	return of, next, found
}

// fireTimer waits for the next timer, while calls and the other services make no progress.
func (w *World) fireTimer(step) {
	s, in, found := w.nextTimer()
	if !found {
		return
	}
	w.waitUntil(in.Time)
	if !w.fire(s.owner, in) {
		s.fired[w.firing(s, &in)] = true
	}
}

// fire lets an instance decide on a timer, after the inputs and timers that come before it. It reports whether
// the timer has ended or moved, which it does not while it waits for a parked input.
func (w *World) fire(i *instance, timer framework.Input) bool {
	if !w.readBefore(i.service.dutyOf(timer.Stream), timer.Time) {
		return false
	}
	if w.fireBefore(i, timer.Stream, timer); !w.isSet(i, &timer) {
		return true
	}
	w.coverage.reach(i.service, "Timer", "", timer.Type)
	return w.submit(i, &task{decided{timer.Stream, "timer " + timer.Type + timer.ID}, timer, "timer " + timer.Type})
}

// fireBefore fires the timers that come before an input, as the instance of a real service does.
func (w *World) fireBefore(i *instance, stream string, in framework.Input) {
	for hasFired := true; hasFired; {
		hasFired = false
		for timer, err := range w.coreFor(i, stream).TimersBefore(stream, in, w.now) {
			w.check(err)
			hasFired = w.fire(i, timer)
			break // The next one is looked up in a state that has this decision.
		}
	}
}

// readBefore lets a duty decide on the inputs that were written before a time. It reports whether none of them is parked.
func (w *World) readBefore(d *duty, due time.Time) bool {
	for moved := true; moved; {
		moved = false
		for _, c := range w.backlogOf(d) {
			if next := d.read.Offset(c.topic, c.number); next < int64(len(w.log[c.partition])) && w.log[c.partition][next].Time.Before(due) {
				if moved = w.readNext(c); !moved {
					return false
				}
			}
		}
	}
	return true
}

// isSet reports whether no event has cancelled or moved a timer.
func (w *World) isSet(i *instance, timer *framework.Input) (set bool) {
	core := w.coreFor(i, timer.Stream)
	w.read(core, func(tx *state.Tx) {
		for in := range core.Timers(tx) {
			if set = in.ID == timer.ID && in.Time.Equal(timer.Time); set {
				return
			}
		}
	})
	return set
}

// nextExpiry returns the earliest time at which a call is given up, or the zero time.
func (w *World) nextExpiry() (next time.Time) {
	for _, s := range w.active() {
		for n := range s.owner.version.Calls() {
			effect := &s.owner.version.Calls()[n]
			if effect.GiveUpAfter == 0 {
				continue
			}
			for _, intent := range w.pending(s.owner, s.owner.core, effect) {
				call := storedCall(s.owner.core, &s.owner.version.Definition, effect, intent)
				if at := deadlineOf(&call, effect); at.After(w.now) && (next.IsZero() || at.Before(next)) {
					next = at
				}
			}
		}
	}
	return next
}

// passTime makes the next timer or call late, or lets some seconds pass if there is none.
func (w *World) passTime(s step) {
	until := w.now
	if _, in, found := w.nextTimer(); found && in.Time.After(until) {
		until = in.Time
	}
	if at := w.nextExpiry(); at.After(w.now) && (until.Equal(w.now) || at.Before(until)) {
		until = at
	}
	w.waitUntil(until.Add(time.Duration(1+s.choice) * time.Second))
}

// pause lets a part of the time until the next timer pass. Rules such as "in the last five minutes"
// have any scale, so the distance from either end is as likely to be seconds as minutes or hours.
func (w *World) pause(s step) {
	left := maxPause
	if _, in, found := w.nextTimer(); found {
		left = in.Time.Sub(w.now)
	}
	if left < time.Millisecond {
		return
	}
	random := rand.New(rand.NewPCG(s.pause, uint64(s.choice)))
	distance := time.Duration(math.Pow(float64(left.Milliseconds()), random.Float64())-1) * time.Millisecond
	pauses := []time.Duration{distance, left - distance, time.Duration(random.Int64N(left.Milliseconds())) * time.Millisecond}
	w.waitUntil(w.now.Add(pauses[random.IntN(len(pauses))]))
}

func (w *World) waitUntil(at time.Time) {
	if at.After(w.now) {
		w.now = at
		w.tell("the clock reaches %v", at.Sub(Start))
	}
}
