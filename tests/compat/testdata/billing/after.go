package main

import (
	"os"
	"time"

	"github.com/stela-db/stela/services/framework"
)

type billed struct {
	ID      string
	Month   int
	At      time.Time
	Started bool // the handler has started the charge and the reminder, so the conditions must not
}

// declare makes the release that the variable CHANGE names: "prepare", "switch", "clean" or "retire".
func declare(c *framework.Entity[account]) {
	step := os.Getenv("CHANGE")
	framework.Event(c, "billed", func(s *account, e billed) {
		if s.ID, s.Month = e.ID, e.Month; !e.Started {
			s.Owed, s.RemindAt = e.Month, e.At
		}
	})
	collect := framework.NewCall(c, "collect", send, func(d *framework.Decider, _ account, q charge, _ bool) error { return d.Append(paid{q.Month}) })
	dun := framework.NewTimer(c, "dun", remind)
	framework.Command(c, "bill", func(d *framework.Decider, s account, _ struct{}) error {
		e := billed{d.Stream(), s.Month + 1, d.Now(), step != "prepare"}
		if e.Started {
			collect.Start(d, charge{e.ID, e.Month})
			dun.Start(d, e.At, e.Month)
		}
		return d.Append(e)
	})
	if step != "clean" {
		declareConditions(c)
	}
}
