package main

import (
	"time"

	"github.com/stela-db/stela/services/framework"
)

type billed struct {
	ID    string
	Month int
	At    time.Time
}

func declare(c *framework.Entity[account]) {
	framework.Event(c, "billed", func(s *account, e billed) { s.ID, s.Month, s.Owed, s.RemindAt = e.ID, e.Month, e.Month, e.At })
	framework.Command(c, "bill", func(d *framework.Decider, s account, _ struct{}) error {
		return d.Append(billed{d.Stream(), s.Month + 1, d.Now()})
	})
	declareConditions(c)
}
