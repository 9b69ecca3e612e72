package main

import (
	"time"

	"github.com/stela-db/stela/services/framework"
)

func declare(c *framework.Entity[parcel]) {
	framework.Command(c, "announce", func(d *framework.Decider, _ parcel, e announced) error { return d.Append(e) })
	framework.Call(c, "book", func(s parcel) (int, bool) { return s.Weight, s.Announced }, book,
		func(d *framework.Decider, _ parcel, e booked) error { return d.Append(e) })
	framework.Timer(c, "remind", func(s parcel) (time.Time, bool) { return s.RemindAt, true },
		func(d *framework.Decider, _ parcel) error { return d.Append(reminded{}) })
	framework.Timeout(c, "expire", 100*365*24*time.Hour, func(s parcel) bool { return s.Announced },
		func(d *framework.Decider, _ parcel) error { return d.Append(expired{}) })
}
