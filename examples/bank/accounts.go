package main

import (
	"time"

	"github.com/stela-db/stela/services/framework"
)

// An Account is the state of one account. All amounts are in cents.
type Account struct {
	Owner   string `json:"owner"`
	Balance int    `json:"balance"`
	Alerts  int    `json:"alerts"`
}

// The events of an account.
type (
	opened struct {
		Owner   string `json:"owner"`
		Balance int    `json:"balance"`
	}
	debited       Move
	debitRefused  Move
	credited      Move
	creditRefused Move
	refunded      Move
	alerted       Move
)

// bookings are the types of the events that move money, with the sign of their amounts.
var bookings = map[string]int{"debited": -1, "credited": 1, "refunded": 1}

func accounts() *framework.Entity[Account] {
	c := framework.NewEntity[Account]("accounts")
	c.Divide()
	framework.Event(c, "opened", func(s *Account, e opened) { s.Owner, s.Balance = e.Owner, e.Balance })
	framework.Event(c, "debited", func(s *Account, e debited) { s.Balance -= e.Amount })
	framework.Event(c, "credited", func(s *Account, e credited) { s.Balance += e.Amount })
	framework.Event(c, "refunded", func(s *Account, e refunded) { s.Balance += e.Amount })
	framework.Event(c, "alerted", func(s *Account, _ alerted) { s.Alerts++ })
	framework.Event(c, "debit-refused", func(*Account, debitRefused) {})
	framework.Event(c, "credit-refused", func(*Account, creditRefused) {})

	framework.Command(c, "open", func(d *framework.Decider, s Account, e opened) error {
		switch {
		case s.Owner != "":
			return framework.Refuse("exists")
		case e.Owner == "" || e.Balance < 0:
			return framework.Refuse("invalid")
		}
		return d.Append(e)
	})

	payer := func(_ string, m Move) string { return m.From }
	payee := func(_ string, m Move) string { return m.To }
	both := func(_ string, m Move) []string { return []string{m.From, m.To} }
	framework.On(c, "transfers", "requested", payer, func(d *framework.Decider, s Account, m Move) error {
		if s.Balance < m.Amount {
			return d.Append(debitRefused(m))
		}
		return d.Append(debited(m))
	})
	c.StartAt("transfers", "requested", time.Time{}) // the oldest event; time.Now() would skip the stored ones
	framework.On(c, "transfers", "approved", payee, func(d *framework.Decider, s Account, m Move) error {
		if s.Owner == "" {
			return d.Append(creditRefused(m))
		}
		return d.Append(credited(m))
	})
	c.StartAt("transfers", "approved", time.Time{})
	framework.On(c, "transfers", "reversed", payer, func(d *framework.Decider, _ Account, m Move) error {
		return d.Append(refunded(m))
	})
	c.StartAt("transfers", "reversed", time.Time{})
	framework.OnEach(c, "transfers", "flagged", both, func(d *framework.Decider, _ Account, m Move) error {
		return d.Append(alerted(m))
	})
	c.StartAt("transfers", "flagged", time.Time{})
	return c
}
