package framework_test

import (
	"context"
	"time"

	"github.com/stela-db/stela/services/framework"
)

// A timer starts a charge every 30 days, and then starts itself again.
func ExampleNewCall() {
	type (
		Subscription struct{ Cents, Paid int }
		Subscribed   struct{ Cents int }
		Paid         struct{ Period int }
		Charge       struct {
			Customer      string
			Period, Cents int
		}
	)
	c := framework.NewEntity[Subscription]("subscriptions")
	framework.Event(c, "subscribed", func(s *Subscription, e Subscribed) { s.Cents = e.Cents })
	framework.Event(c, "paid", func(s *Subscription, e Paid) { s.Paid = e.Period })

	// A real function passes the key to the payment provider, which charges once for it.
	send := func(_ context.Context, key string, _ Charge) (receipt string, err error) { return key, nil }
	charge := framework.NewCall(c, "charge", send, func(d *framework.Decider, _ Subscription, q Charge, _ string) error {
		return d.Append(Paid{q.Period})
	})
	var renew *framework.Timers[int]
	renew = framework.NewTimer(c, "renew", func(d *framework.Decider, s Subscription, period int) error {
		charge.Start(d, Charge{d.Stream(), period, s.Cents})
		renew.Start(d, d.InputTime().Add(30*24*time.Hour), period+1)
		return nil
	})
	framework.Command(c, "subscribe", func(d *framework.Decider, _ Subscription, e Subscribed) error {
		if d.Exists() {
			return framework.Refuse("exists")
		}
		renew.Start(d, d.Now(), 1)
		return d.Append(e)
	})
	framework.Main(c)
}
