package main

import (
	"time"

	"github.com/stela-db/stela/services/framework"
)

// A Move is the money that one transfer moves.
type Move struct {
	Transfer string `json:"transfer"`
	From     string `json:"from"`
	To       string `json:"to"`
	Amount   int    `json:"amount"`
}

// A Transfer is the state of one transfer. Its last step is done, refunded or no-funds.
type Transfer struct {
	Move
	Step string `json:"step"`
}

// The events of a transfer.
type (
	requested Move
	held      Move
	approved  Move
	flagged   Move
	reversed  Move
	ended     struct {
		How string `json:"how"`
	}
)

func transfers(check checker) *framework.Entity[Transfer] {
	c := framework.NewEntity[Transfer]("transfers")
	c.Divide()
	framework.Event(c, "requested", func(s *Transfer, e requested) { s.Move, s.Step = Move(e), "requested" })
	framework.Event(c, "held", func(s *Transfer, _ held) { s.Step = "held" })
	framework.Event(c, "approved", func(s *Transfer, _ approved) { s.Step = "approved" })
	framework.Event(c, "flagged", func(*Transfer, flagged) {})
	framework.Event(c, "reversed", func(s *Transfer, _ reversed) { s.Step = "reversed" })
	framework.Event(c, "ended", func(s *Transfer, e ended) { s.Step = e.How })

	framework.Command(c, "request", func(d *framework.Decider, _ Transfer, m Move) error {
		switch {
		case d.Exists():
			return framework.Refuse("exists")
		case m.From == "" || m.To == "" || m.Amount <= 0:
			return framework.Refuse("invalid")
		}
		m.Transfer = d.Stream()
		return d.Append(requested(m))
	})

	fraud := framework.NewCall(c, "fraud", check, func(d *framework.Decider, _ Transfer, m Move, honest bool) error {
		switch {
		case d.Cancelled(): // The response is too late.
			return nil
		case honest:
			return d.Append(approved(m))
		}
		return d.Append(flagged(m), reversed(m))
	})
	slow := framework.NewTimer(c, "slow", func(d *framework.Decider, s Transfer, m Move) error {
		if s.Step != "held" {
			return nil
		}
		fraud.CancelAll(d)
		return d.Append(reversed(m))
	})

	transfer := func(_ string, m Move) string { return m.Transfer }
	framework.On(c, "accounts", "debited", transfer, func(d *framework.Decider, _ Transfer, m Move) error {
		fraud.Start(d, m)
		slow.Start(d, d.Now().Add(5*time.Second), m)
		return d.Append(held(m))
	})
	c.StartAt("accounts", "debited", time.Time{})
	on := func(eventType string, next func(Move) any) {
		framework.On(c, "accounts", eventType, transfer, func(d *framework.Decider, _ Transfer, m Move) error { return d.Append(next(m)) })
		c.StartAt("accounts", eventType, time.Time{})
	}
	on("debit-refused", func(Move) any { return ended{"no-funds"} })
	on("credited", func(Move) any { return ended{"done"} })
	on("credit-refused", func(m Move) any { return reversed(m) })
	on("refunded", func(Move) any { return ended{"refunded"} })
	return c
}
