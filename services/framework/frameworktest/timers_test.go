package frameworktest_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
)

type (
	meter struct {
		Timer string // the key that Start has returned
		Due   time.Time
	}
	meterStarted meter
	meterTicked  struct{ Next time.Time }
	meterRead    struct{ IsLate bool } // The reading has overtaken a tick.
)

// meters tick every hour, by moving their own timers.
func meters(ticks int, failure error) *framework.Entity[meter] {
	c := framework.NewEntity[meter]("meters")
	framework.Event(c, "started", func(s *meter, e meterStarted) { *s = meter(e) })
	framework.Event(c, "ticked", func(s *meter, e meterTicked) { s.Due = e.Next })
	framework.Event(c, "read", func(*meter, meterRead) {})
	var tick *framework.Timers[time.Time]
	tick = framework.NewTimer(c, "tick", func(d *framework.Decider, s meter, last time.Time) error {
		next := d.InputTime().Add(time.Hour)
		if next.After(last) {
			return d.Append(meterTicked{})
		}
		if !tick.Move(d, s.Timer, next.Add(time.Hour)) || !tick.Move(d, d.InputID(), next) || tick.Pending(d)[0].Key != s.Timer {
			return errors.New("the timer has lost its key")
		}
		return errors.Join(d.Append(meterTicked{next}), failure)
	})
	framework.Command(c, "start", func(d *framework.Decider, _ meter, _ struct{}) error {
		if d.Exists() {
			return framework.Refuse("started")
		}
		due := d.Now().Add(time.Hour)
		return d.Append(meterStarted{tick.Start(d, due, d.Now().Add(time.Duration(ticks)*time.Hour)), due})
	})
	framework.Command(c, "stop", func(d *framework.Decider, s meter, _ struct{}) error {
		if !tick.Cancel(d, s.Timer) {
			return framework.Refuse("stopped")
		}
		return nil
	})
	read := func(d *framework.Decider, s meter, _ struct{}) error {
		if !d.Exists() {
			return nil
		}
		return d.Append(meterRead{!s.Due.IsZero() && !d.InputTime().Before(s.Due)})
	}
	framework.Command(c, "read", read)
	framework.On(c, "readings", "taken", nil, read)
	return c
}

func hour(n int) time.Time { return frameworktest.Start.Add(time.Duration(n) * time.Hour) }

func TestTimerMovesItself(t *testing.T) {
	frameworktest.For(t, meters(9, nil)).When("a", "start", nil).
		WhenTimePasses(2*time.Hour).Then(meterTicked{hour(2)}, meterTicked{hour(3)}).ThenTimers("a", "tick", hour(3)).
		When("a", "stop", nil).Then().ThenTimers("a", "tick")
}

func TestCaseFiresDueTimersFirst(t *testing.T) {
	frameworktest.For(t, meters(9, nil)).When("a", "start", nil).When("b", "start", nil).
		At(hour(2)).When("a", "read", nil).Then(meterTicked{hour(2)}, meterTicked{hour(3)}, meterRead{}).
		At(hour(3)).WhenEvent("readings", "a", "taken", struct{}{}).Then(meterTicked{hour(4)}, meterRead{}).
		At(hour(4)).When("a", "start", nil).ThenRefused("started").
		ThenTimers("a", "tick", hour(5)).ThenTimers("b", "tick", hour(1))
	frameworktest.For(t, meters(9, errors.New("a bug"))).When("a", "start", nil).
		At(hour(2)).When("a", "read", nil).Then(meterRead{IsLate: true}).ThenTimers("a", "tick", hour(1))
}

func TestSimulationFiresDueTimersFirst(t *testing.T) {
	frameworktest.Simulate(t, func() frameworktest.System {
		return frameworktest.System{
			Components: []framework.Component{meters(3, nil)},
			Given:      []frameworktest.Input{frameworktest.Command("meters", "a", "start", nil)},
			Generate: func(t *rapid.T) frameworktest.Input {
				if rapid.Bool().Draw(t, "command") {
					return frameworktest.Command("meters", "a", "read", nil)
				}
				return frameworktest.Event("readings", "a", "taken", struct{}{})
			},
			Invariant: func(w *frameworktest.World) error {
				for _, r := range w.Records("meters") {
					if string(r.Value) == `{"IsLate":true}` {
						return fmt.Errorf("the reading at offset %d has overtaken a tick", r.Offset)
					}
				}
				return nil
			},
		}
	})
}
