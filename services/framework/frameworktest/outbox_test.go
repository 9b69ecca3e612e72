package frameworktest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
)

type (
	rental struct{ Billed, Paid, Reminded int }
	rent   struct {
		Month int
		Card  personal.Value[string] `json:",omitzero" personal:"stream"`
	}
	rentBilled struct{ Month int }
	rentPaid   struct {
		Month     int
		Cancelled bool
	}
	rentReminded struct {
		Month int
		Due   time.Time
	}
)

const dunning = 72 * time.Hour

// newRentals charges each month and reminds of an unpaid one. Its handler of a response does what the response says.
func newRentals(send func(context.Context, string, rent) (string, error)) *framework.Entity[rental] {
	c := framework.NewEntity[rental]("rentals")
	framework.Event(c, "billed", func(s *rental, e rentBilled) { s.Billed = e.Month })
	framework.Event(c, "paid", func(s *rental, _ rentPaid) { s.Paid++ })
	framework.Event(c, "reminded", func(s *rental, _ rentReminded) { s.Reminded++ })
	remind := framework.NewTimer(c, "remind", func(d *framework.Decider, _ rental, month int) error {
		return d.Append(rentReminded{month, d.InputTime()})
	})
	charge := framework.NewCall(c, "charge", send, func(d *framework.Decider, _ rental, q rent, response string) error {
		for _, timer := range remind.Pending(d) {
			if timer.Payload == q.Month {
				remind.Cancel(d, timer.Key)
			}
		}
		switch response {
		case "nothing":
			return nil
		case "refuse":
			return framework.Refuse("declined")
		case "fail":
			return errors.New("unreadable response")
		}
		return d.Append(rentPaid{q.Month, d.Cancelled()})
	})
	framework.Command(c, "bill", func(d *framework.Decider, s rental, card personal.Value[string]) error {
		charge.Start(d, rent{s.Billed + 1, card})
		remind.Start(d, d.Now().Add(dunning), s.Billed+1)
		return d.Append(rentBilled{s.Billed + 1})
	})
	framework.Command(c, "charge", func(d *framework.Decider, _ rental, months []int) error {
		for _, month := range months {
			if key := charge.Start(d, rent{Month: month}); month == 0 && !charge.Cancel(d, key) {
				return errors.New("a call of this decision is not pending")
			} else if month < 0 {
				return framework.Refuse("negative")
			}
		}
		return d.Return(len(charge.Pending(d)))
	})
	framework.Command(c, "cancel", func(d *framework.Decider, _ rental, month int) error {
		for _, call := range charge.Pending(d) {
			if call.Request.Month == month && charge.Cancel(d, call.Key) {
				return d.Return(charge.Cancel(d, call.Key) || remind.Cancel(d, call.Key))
			}
		}
		charge.CancelAll(d)
		remind.CancelAll(d)
		return nil
	})
	framework.Command(c, "defer", func(d *framework.Decider, _ rental, due time.Time) error {
		if timers := remind.Pending(d); len(timers) > 0 {
			remind.Move(d, timers[0].Key, due)
		}
		return nil
	})
	return c
}

func responding(response *string) func(context.Context, string, rent) (string, error) {
	return func(context.Context, string, rent) (string, error) { return *response, nil }
}

func TestHandlerGetsTheRequestThatWasSent(t *testing.T) {
	keys := map[string]int{}
	due := frameworktest.Start.Add(dunning)
	frameworktest.For(t, newRentals(func(_ context.Context, key string, q rent) (string, error) { keys[key] = q.Month; return "", nil })).
		When("a", "bill", nil).Then(rentBilled{1}).
		When("a", "bill", nil).Then(rentBilled{2}).
		When("a", "charge", []int{3, 3}).Then().ThenReturned(4).
		ThenCalls("a", "charge", rent{Month: 1}, rent{Month: 2}, rent{Month: 3}, rent{Month: 3}).ThenTimers("a", "remind", due, due).
		WhenCalled().Then(rentPaid{Month: 1}, rentPaid{Month: 2}, rentPaid{Month: 3}, rentPaid{Month: 3}).
		ThenCalls("a", "charge").ThenTimers("a", "remind").
		WhenCalled().Then().
		WhenTimePasses(2 * dunning).Then()
	if len(keys) != 4 {
		t.Errorf("four calls had the keys %v", keys)
	}
}

func TestEveryDecisionEndsItsCall(t *testing.T) {
	response := "fail"
	c := frameworktest.For(t, newRentals(responding(&response))).
		When("a", "bill", nil).WhenCalled().ThenFails("unreadable response").ThenCalls("a", "charge", rent{Month: 1})
	response = "nothing" // The call is not sent again, so its handler gets the first response.
	c.WhenCalled().ThenFails("unreadable response")
	c = frameworktest.For(t, newRentals(responding(&response)))
	c.When("a", "bill", nil).WhenCalled().Then().ThenCalls("a", "charge").ThenTimers("a", "remind")
	response = "refuse" // That also discards the handler's cancellation of the timer.
	c.When("a", "bill", nil).WhenCalled().ThenRefused("declined").ThenCalls("a", "charge").ThenTimers("a", "remind", frameworktest.Start.Add(dunning))
}

func TestCancelledCalls(t *testing.T) {
	frameworktest.For(t, newRentals(responding(new("")))).
		When("a", "charge", []int{7, -1}).ThenRefused("negative").ThenCalls("a", "charge").
		When("a", "charge", []int{1, 0, 2, 3, 4}).ThenReturned(4).
		WhenSent().
		When("a", "cancel", 1).ThenReturned(false).
		When("a", "cancel", 3).ThenCalls("a", "charge", rent{Month: 2}, rent{Month: 4}).
		WhenResponded().Then(rentPaid{1, true}).
		WhenSent().WhenSent().WhenResponded().Then(rentPaid{2, false}).
		When("a", "bill", nil).When("a", "cancel", 99).ThenCalls("a", "charge").ThenTimers("a", "remind").
		WhenCalled().Then()
}

func TestMovedTimers(t *testing.T) {
	due := frameworktest.Start.Add(dunning)
	frameworktest.For(t, newRentals(responding(new("")))).
		When("a", "bill", nil).When("a", "bill", nil).When("a", "bill", nil).
		When("a", "defer", time.Time{}).ThenFails("zero time").
		When("a", "defer", due.Add(time.Hour)).Then().ThenTimers("a", "remind", due.Add(time.Hour), due, due).
		WhenTimePasses(dunning).Then(rentReminded{2, due}, rentReminded{3, due}).
		WhenTimePasses(dunning).Then(rentReminded{1, due.Add(time.Hour)}).ThenTimers("a", "remind")
}

func TestRequestsWithPersonalValues(t *testing.T) {
	var cards []string
	send := func(_ context.Context, _ string, q rent) (string, error) {
		card, err := q.Card.Get()
		cards = append(cards, fmt.Sprint(card, errors.Is(err, personal.ErrForgotten)))
		return "", nil
	}
	frameworktest.For(t, newRentals(send)).
		When("ann", "bill", "4111").ThenCalls("ann", "charge", rent{1, personal.Of("4111")}).WhenCalled().
		When("ann", "bill", "4111").WhenForgotten("ann").WhenCalled().Then(rentPaid{Month: 2})
	if cards = slices.Compact(cards); !slices.Equal(cards, []string{"4111false", "true"}) {
		t.Errorf("the provider got %q", cards)
	}
}

func TestRecurringTimerAndWrongStarts(t *testing.T) {
	type lossy struct {
		A int `json:"n"`
		B any
	}
	c, other := framework.NewEntity[rental]("rentals"), framework.NewEntity[rental]("other")
	framework.Event(c, "billed", func(s *rental, e rentBilled) { s.Billed = e.Month })
	var renew *framework.Timers[int]
	renew = framework.NewTimer(c, "renew", func(d *framework.Decider, _ rental, month int) error {
		renew.Start(d, d.InputTime().AddDate(0, 1, 0), month+1)
		return d.Append(rentBilled{month})
	})
	c.RenameTimer("extend", "renew")
	ignore := func(*framework.Decider, rental, lossy) error { return nil }
	never, foreign := framework.NewTimer(c, "never", ignore), framework.NewTimer(other, "foreign", ignore)
	framework.Command(c, "start", func(d *framework.Decider, _ rental, what string) error {
		switch what {
		case "foreign":
			foreign.Start(d, d.Now(), lossy{})
		case "unencodable":
			never.Start(d, d.Now(), lossy{B: func() {}})
		default:
			never.Start(d, d.Now().AddDate(20000, 0, 0), lossy{})
			renew.Start(d, d.Now(), 1)
		}
		return nil
	})
	frameworktest.For(t, c).
		When("a", "start", "foreign").ThenFails("belongs to another entity").
		When("a", "start", "unencodable").ThenFails("start timer never").
		When("a", "start", "").Then().ThenState("a", nil).
		WhenTimePasses(70*24*time.Hour).Then(rentBilled{1}, rentBilled{2}, rentBilled{3}).
		ThenTimers("a", "renew", frameworktest.Start.AddDate(0, 3, 0)).ThenTimers("a", "never", time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC))
}

func TestSimulateStartedCalls(t *testing.T) {
	for _, isDivided := range []bool{false, true} {
		frameworktest.Simulate(t, func() frameworktest.System {
			c, charges, isCancelled := newRentals(responding(new(""))), map[int]int{}, false
			if isDivided {
				c.Divide()
			}
			return frameworktest.System{
				Components: []framework.Component{c},
				Calls: []frameworktest.Responder{frameworktest.StandIn("rentals", "charge", func(random *rand.Rand, _ string, q rent) (string, error) {
					if random.IntN(4) == 0 {
						return "", errors.New("down")
					}
					charges[q.Month]++
					return "", nil
				})},
				Generate: func(t *rapid.T) frameworktest.Input {
					if rapid.IntRange(0, 9).Draw(t, "command") == 9 {
						isCancelled = true
						return frameworktest.Command("rentals", "a", "cancel", rapid.IntRange(1, 3).Draw(t, "month"))
					}
					return frameworktest.Command("rentals", "a", "bill", nil)
				},
				Invariant: func(w *frameworktest.World) error {
					s, _ := frameworktest.State[rental](w, "rentals", "a")
					for month := 1; month <= s.Billed; month++ {
						if charges[month] > 1 || !isCancelled && (charges[month] == 0 || s.Paid != s.Billed) || s.Paid > len(charges) || s.Reminded > s.Billed {
							return fmt.Errorf("the state is %+v, with the charges %v", s, charges)
						}
					}
					return nil
				},
			}
		})
	}
}

// newMonthly bills the month of a timer's due time, and lets next choose the following one.
func newMonthly(first time.Time, next func(d *framework.Decider, s rental) time.Time) *framework.Entity[rental] {
	c := framework.NewEntity[rental]("rentals")
	framework.Event(c, "billed", func(s *rental, _ rentBilled) { s.Billed++ })
	var renew *framework.Timers[struct{}]
	renew = framework.NewTimer(c, "renew", func(d *framework.Decider, s rental, _ struct{}) error {
		if s.Billed < 3 {
			renew.Start(d, next(d, s), struct{}{})
		}
		return d.Append(rentBilled{int(d.InputTime().Month())})
	})
	framework.Command(c, "start", func(d *framework.Decider, _ rental, _ struct{}) error {
		renew.Start(d, first, struct{}{})
		return nil
	})
	return c
}

// East of Greenwich, a month starts while UTC is still in the previous one.
func TestDueTimeKeepsItsOffset(t *testing.T) {
	for _, offset := range []int{0, 3600, 19800, -8 * 3600} {
		zone := time.FixedZone("local", offset)
		january := time.Date(2100, 1, 1, 0, 0, 0, 0, zone)
		for _, next := range []func(*framework.Decider, rental) time.Time{
			func(d *framework.Decider, _ rental) time.Time { return d.InputTime().AddDate(0, 1, 0) },
			func(d *framework.Decider, _ rental) time.Time {
				return time.Date(d.InputTime().Year(), d.InputTime().Month()+1, 1, 0, 0, 0, 0, zone)
			},
		} {
			frameworktest.For(t, newMonthly(january, next)).At(january.Add(-time.Hour)).When("a", "start", nil).
				WhenTimePasses(40*24*time.Hour).Then(rentBilled{1}, rentBilled{2}).ThenTimers("a", "renew", january.AddDate(0, 2, 0))
		}
	}
}

func TestDueTimeWhoseOffsetHasNoJSON(t *testing.T) {
	for _, due := range []time.Time{
		time.Date(2100, 1, 1, 0, 0, 0, 0, time.FixedZone("seconds", 3208)),
		time.Date(2100, 1, 1, 0, 0, 0, 0, time.FixedZone("days", -30*3600)),
		time.Date(10000, 1, 1, 0, 0, 0, 0, time.FixedZone("last year", 3600)),
	} {
		frameworktest.For(t, newMonthly(due, nil)).When("a", "start", nil).ThenTimers("a", "renew", due)
	}
}

func TestTimerDoesNotRepeatItsDueTime(t *testing.T) {
	first := frameworktest.Start.Add(-time.Hour)
	// The state lacks the event of this decision, so the due time is a month short.
	stale := func(_ *framework.Decider, s rental) time.Time { return first.AddDate(0, s.Billed, 0) }
	frameworktest.For(t, newMonthly(first, stale)).When("a", "start", nil).
		WhenTimePasses(time.Second).ThenFails("its own due time").ThenTimers("a", "renew", first)

	atOnce := func(d *framework.Decider, _ rental) time.Time { return d.Now() }
	frameworktest.For(t, newMonthly(frameworktest.Start.Add(time.Second), atOnce)).When("a", "start", nil).
		WhenTimePasses(time.Minute).ThenState("a", rental{Billed: 4})
}
