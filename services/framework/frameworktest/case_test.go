package frameworktest_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
)

type (
	Placed struct {
		Cents int
		Until time.Time
	}
	PlacedInEuros struct{ Euros int }
	Paid          struct{}
	Expired       struct{}
	Reminded      struct{}
	RefundAsked   struct{ Cents int }
	Refunded      struct{ Receipt string }
	Payment       struct{ Order string }
	Order         struct {
		Placed
		Paid, Expired bool
		Refund        int
	}
)

var deadline = frameworktest.Start.Add(time.Hour)

func orders() *framework.Entity[Order] {
	c := framework.NewEntity[Order]("orders")
	framework.Event(c, "placed.v2", func(s *Order, e Placed) { s.Placed = e })
	framework.Event(c, "placed", func(s *Order, e PlacedInEuros) { s.Cents = 100 * e.Euros })
	framework.Event(c, "paid", func(s *Order, _ Paid) { s.Paid = true })
	framework.Event(c, "expired", func(s *Order, _ Expired) { s.Expired = true })
	framework.Event(c, "reminded", func(*Order, Reminded) {})
	framework.Event(c, "refund-asked", func(s *Order, e RefundAsked) { s.Refund = e.Cents })
	framework.Event(c, "refunded", func(s *Order, _ Refunded) { s.Refund = 0 })
	framework.Command(c, "place", func(d *framework.Decider, _ Order, e Placed) error {
		if d.Exists() {
			return fmt.Errorf("place: %w", framework.Refuse("exists"))
		}
		return d.Append(e)
	})
	framework.On(c, "payments", "", func(_ string, p Payment) string { return p.Order }, func(d *framework.Decider, s Order, _ Payment) error {
		if !d.Now().Before(s.Until) {
			return framework.Refuse("late")
		}
		return d.Append(Paid{})
	})
	framework.Timer(c, "expiry", func(s Order) (time.Time, bool) { return s.Until, !s.Paid && !s.Expired },
		func(d *framework.Decider, _ Order) error { return d.Append(Expired{}) })
	return c
}

func TestCommands(t *testing.T) {
	frameworktest.For(t, orders()).ThenState("a", nil).
		When("a", "place", Placed{Cents: 5}).Then(Placed{Cents: 5}).
		When("a", "place", Placed{Cents: 6}).ThenRefused("exists").
		When("b", "place", []byte(`{"Cent":1}`)).ThenFails("unknown field").
		ThenState("a", Order{Placed: Placed{Cents: 5}})
}

func TestOldTypeNames(t *testing.T) {
	c := orders()
	framework.Event(c, "created", func(s *Order, e Placed) { s.Placed = e })
	frameworktest.For(t, c).Given("a", PlacedInEuros{2}).ThenState("a", Order{Placed: Placed{Cents: 200}})
	if e, err := c.EventOf(Placed{}); err != nil || e.EventType() != "placed.v2" {
		t.Errorf("appended as %v, %v; want the first name", e, err)
	}
}

func TestFailingHandlersAppendNothing(t *testing.T) {
	c := orders()
	framework.Command(c, "fail", func(d *framework.Decider, _ Order, how string) error {
		_ = d.Append(Paid{})
		switch how {
		case "panic":
			panic("boom")
		case "undeclared":
			_ = d.Append(Payment{})
			return nil
		case "refuse":
			return framework.Refuse("")
		}
		return errors.New("broken")
	})
	frameworktest.For(t, c).
		When("a", "fail", "panic").ThenFails("boom").
		When("a", "fail", "error").ThenFails("broken").
		When("a", "fail", "undeclared").ThenFails("Payment is not an event of orders").
		When("a", "fail", "refuse").ThenRefused("refused").
		ThenState("a", nil)
}

func TestReactions(t *testing.T) {
	frameworktest.For(t, orders()).Given("a", Placed{Until: deadline}).Given("b", Placed{Until: deadline}).
		WhenEvent("payments", "", "", Payment{"a"}).Then(Paid{}).
		WhenEvent("payments", "", "", Payment{}).Then().
		WhenEvent("payments", "b", "another.type", []byte("not JSON")).Then().
		WhenEvent("payments", "b", "", []byte("not JSON")).ThenFails("malformed event").
		WhenEvent("payment", "b", "", Payment{"b"}).ThenFails("does not read topic").
		At(deadline).WhenEvent("payments", "", "", Payment{"b"}).ThenRefused("late").
		WhenTimePasses(0).Then(Expired{})
}

func TestTimers(t *testing.T) {
	c := orders()
	// This timer stays set after it has fired.
	framework.Timer(c, "reminder", func(s Order) (time.Time, bool) { return s.Until.Add(-time.Minute), true },
		func(d *framework.Decider, s Order) error {
			if !d.Now().Equal(s.Until.Add(-time.Minute)) {
				return framework.Refuse("wrong time")
			}
			return d.Append(Reminded{})
		})
	frameworktest.For(t, c).Given("a", Placed{Until: deadline}).
		WhenTimePasses(59*time.Minute-1).Then().
		WhenTimePasses(1).Then(Reminded{}).
		Given("a", Placed{Until: deadline.Add(time.Hour)}).
		WhenTimePasses(time.Minute).Then().
		WhenTimePasses(time.Hour).Then(Reminded{}, Expired{}).
		WhenTimePasses(time.Hour).Then()
}

func TestCalls(t *testing.T) {
	c, receipts, down := orders(), map[string]string{}, true
	framework.Call(c, "refund", func(s Order) (int, bool) { return s.Refund, s.Refund > 0 },
		func(_ context.Context, key string, cents int) (string, error) {
			if down {
				return "", errors.New("bank is down")
			}
			if receipts[key] == "" {
				receipts[key] = fmt.Sprintf("%d for %d", len(receipts)+1, cents)
			}
			return receipts[key], nil
		},
		func(d *framework.Decider, s Order, receipt string) error {
			if s.Expired {
				return d.Append(Reminded{}) // leaves the request in the state
			}
			return d.Append(Refunded{receipt})
		})
	test := frameworktest.For(t, c).Given("a", RefundAsked{5}).WhenCalled().ThenFails("bank is down")
	down = false
	test.Given("a", RefundAsked{6}).WhenCalled().Then(Refunded{"1 for 5"}).
		WhenCalled().Then().
		Given("a", RefundAsked{5}).WhenCalled().Then(Refunded{"2 for 5"}).
		Given("a", RefundAsked{7}, RefundAsked{0}).WhenCalled().Then().
		Given("a", Expired{}, RefundAsked{8}).WhenCalled().Then(Reminded{}).
		WhenCalled().Then()
}

func TestReadModel(t *testing.T) {
	m := framework.NewReadModel[int]("sales")
	framework.Project(m, "orders", "placed.v2", func(string, Placed) string { return "all" }, func(s *int, e Placed) { *s += e.Cents })
	framework.Project(m, "refunds", "", nil, func(s *int, e RefundAsked) { *s -= e.Cents })
	frameworktest.For(t, m).
		WhenEvent("orders", "a", "placed.v2", Placed{Cents: 5}).
		WhenEvent("orders", "a", "paid", Paid{}).
		WhenEvent("orders", "b", "placed.v2", Placed{Cents: 7}).
		WhenEvent("refunds", "all", "", RefundAsked{2}).
		WhenEvent("refunds", "", "", RefundAsked{2}).ThenFails("has no key").
		ThenState("all", 10).ThenState("a", nil)
}

// A recorder keeps the message with which a case ends its test.
type recorder struct {
	testing.TB
	message string
}

func (r *recorder) Failed() bool { return r.message != "" }

func (r *recorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestUnmetExpectationsFail(t *testing.T) {
	type step func(*frameworktest.Case)
	for want, steps := range map[string]step{
		"want events []":        func(c *frameworktest.Case) { c.When("a", "place", Placed{}).Then() },
		`got refusals ["exists`: func(c *frameworktest.Case) { c.Given("a", Paid{}).When("a", "place", Placed{}).Then() },
		"want the refusal":      func(c *frameworktest.Case) { c.When("a", "place", Placed{}).ThenRefused("exists") },
		"want an error":         func(c *frameworktest.Case) { c.When("a", "place", Placed{}).ThenFails("") },
		"has no command":        func(c *frameworktest.Case) { c.When("a", "plaice", nil).WhenTimePasses(0) },
		"state of a is null":    func(c *frameworktest.Case) { c.ThenState("a", Order{}) },
		"only on their":         func(c *frameworktest.Case) { c.Given("a", Payment{}) },
	} {
		c, folds := orders(), 0
		framework.Event(c, "impure", func(s *Order, _ Payment) { folds++; s.Cents = folds })
		r, done := &recorder{TB: t}, make(chan struct{})
		go func() {
			defer close(done)
			steps(frameworktest.For(r, c))
		}()
		<-done
		if !strings.Contains(r.message, want) {
			t.Errorf("got %q, want %q", r.message, want)
		}
	}
}

func TestTimerThatIsSetAgain(t *testing.T) {
	type (
		Lent     struct{ Until time.Time }
		Returned struct{}
	)
	c := framework.NewEntity[Lent]("loans")
	framework.Event(c, "lent", func(s *Lent, e Lent) { *s = e })
	framework.Event(c, "returned", func(s *Lent, _ Returned) { *s = Lent{} })
	framework.Event(c, "reminded", func(*Lent, Reminded) {})
	framework.Command(c, "lend", func(d *framework.Decider, _ Lent, e Lent) error { return d.Append(e) })
	framework.Command(c, "return", func(d *framework.Decider, _ Lent, e Returned) error { return d.Append(e) })
	framework.Timer(c, "overdue", func(s Lent) (time.Time, bool) { return s.Until, true },
		func(d *framework.Decider, _ Lent) error { return d.Append(Reminded{}) })
	lent, extended := Lent{deadline}, Lent{deadline.Add(24 * time.Hour)}
	frameworktest.For(t, c).Given("book", lent).
		WhenTimePasses(time.Hour).Then(Reminded{}).
		When("book", "lend", lent).Then(lent). // The timer stays set, so it does not fire again.
		WhenTimePasses(time.Minute).Then().
		When("book", "return", Returned{}).Then(Returned{}).
		When("book", "lend", lent).Then(lent).
		WhenTimePasses(time.Minute).Then(Reminded{}).
		When("book", "lend", extended).Then(extended).
		When("book", "lend", lent).Then(lent).
		WhenTimePasses(time.Minute).Then(Reminded{})
}

// One event sets both timeouts, and later events do not restart them.
func TestTimeouts(t *testing.T) {
	c, unpaid := orders(), func(s Order) bool { return !s.Paid }
	framework.Timeout(c, "late", time.Hour, unpaid, func(d *framework.Decider, _ Order) error { return d.Append(Expired{}) })
	framework.Timeout(c, "soon", time.Minute, unpaid, func(d *framework.Decider, _ Order) error { return d.Append(Reminded{}) })
	frameworktest.For(t, c).Given("a", Placed{}).Given("b", Placed{}).
		WhenTimePasses(time.Minute-1).Then().
		Given("a", Placed{}).Given("b", Paid{}).
		WhenTimePasses(1).Then(Reminded{}).
		WhenTimePasses(59 * time.Minute).Then(Expired{}).
		WhenTimePasses(time.Hour).Then()
}
