package main

import (
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework"
)

func declareConditions(c *framework.Entity[account]) {
	framework.Call(c, "charge", func(s account) (charge, bool) {
		return charge{s.ID, s.Owed}, s.Owed > 0 && !slices.Contains(s.Paid, s.Owed)
	},
		send, func(d *framework.Decider, s account, _ bool) error { return d.Append(paid{s.Owed}) })
	framework.Timer(c, "remind", func(s account) (time.Time, bool) { return s.RemindAt, !slices.Contains(s.Reminded, s.Owed) },
		func(d *framework.Decider, s account) error { return remind(d, s, s.Owed) })
}
