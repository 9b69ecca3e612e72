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
	expiry := framework.NewTimer(c, "expiry", func(d *framework.Decider, s Order, e Expired) error {
		if s.Paid {
			return nil
		}
		return d.Append(e)
	})
	framework.Command(c, "place", func(d *framework.Decider, _ Order, e Placed) error {
		if d.Exists() {
			return fmt.Errorf("place: %w", framework.Refuse("exists"))
		}
		if !e.Until.IsZero() {
			expiry.Start(d, e.Until, Expired{})
		}
		return d.Append(e)
	})
	framework.On(c, "payments", "", func(_ string, p Payment) string { return p.Order }, func(d *framework.Decider, s Order, _ Payment) error {
		if !d.Now().Before(s.Until) {
			return framework.Refuse("late")
		}
		return d.Append(Paid{})
	})
	return c
}

func TestCommands(t *testing.T) {
	frameworktest.For(t, orders()).ThenState("a", nil).
		When("a", "place", Placed{Cents: 5}).Then(Placed{Cents: 5}).
		When("a", "place", Placed{Cents: 6}).ThenRefused("exists").
		When("b", "place", []byte(`{"Cent":1}`)).ThenFails("unknown field").
		ThenState("a", Order{Cents: 5})
}

func TestOldTypeNames(t *testing.T) {
	c := orders()
	framework.Event(c, "created", func(s *Order, e Placed) { s.Placed = e })
	frameworktest.For(t, c).Given("a", PlacedInEuros{2}).ThenState("a", Order{Cents: 200})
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
	frameworktest.For(t, orders()).Given("a", Placed{Until: deadline}).When("b", "place", Placed{Until: deadline}).
		WhenEvent("payments", "", "", Payment{"a"}).Then(Paid{}).
		WhenEvent("payments", "", "", Payment{}).Then().
		WhenEvent("payments", "b", "another.type", []byte("not JSON")).Then().
		WhenEvent("payments", "b", "", []byte("not JSON")).ThenFails("malformed event").
		WhenEvent("payment", "b", "", Payment{"b"}).ThenFails("does not read topic").
		At(deadline).WhenEvent("payments", "", "", Payment{"b"}).ThenRefused("late").
		ThenState("b", Order{Until: deadline, Expired: true})
}

func TestTimers(t *testing.T) {
	frameworktest.For(t, orders()).When("a", "place", Placed{Until: deadline}).
		WhenTimePasses(time.Hour - 1).Then().
		WhenTimePasses(1).Then(Expired{}).
		WhenTimePasses(time.Hour).Then()
}

func TestCalls(t *testing.T) {
	c, receipts, down := orders(), map[string]string{}, true
	refund := framework.NewCall(c, "refund",
		func(_ context.Context, key string, cents int) (string, error) {
			if down {
				return "", errors.New("bank is down")
			}
			if receipts[key] == "" {
				receipts[key] = fmt.Sprintf("%d for %d", len(receipts)+1, cents)
			}
			return receipts[key], nil
		},
		func(d *framework.Decider, _ Order, _ int, receipt string) error { return d.Append(Refunded{receipt}) })
	framework.Command(c, "refund", func(d *framework.Decider, _ Order, e RefundAsked) error {
		refund.Start(d, e.Cents)
		return d.Append(e)
	})
	test := frameworktest.For(t, c).When("a", "refund", RefundAsked{5}).WhenCalled().ThenFails("bank is down")
	down = false
	test.WhenCalled().Then(Refunded{"1 for 5"}).
		WhenCalled().Then().
		When("a", "refund", RefundAsked{5}).WhenCalled().Then(Refunded{"2 for 5"})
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
