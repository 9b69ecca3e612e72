package main

import (
	"errors"
	"os"
	"time"

	"github.com/stela-db/stela/services/framework"
)

func declare(c *framework.Entity[parcel]) {
	booking := framework.NewCall(c, "book", book, func(d *framework.Decider, _ parcel, _ int, e booked) error { return d.Append(e) })
	remind := framework.NewTimer(c, "remind", func(d *framework.Decider, _ parcel, e reminded) error { return d.Append(e) })
	expire := framework.NewTimer(c, "expire", func(d *framework.Decider, _ parcel, e expired) error { return d.Append(e) })
	framework.Command(c, "announce", func(d *framework.Decider, _ parcel, e announced) error {
		booking.Start(d, e.Weight)
		remind.Start(d, e.RemindAt, reminded{})
		expire.Start(d, d.Now().Add(100*365*24*time.Hour), expired{})
		return d.Append(e)
	})
	if os.Getenv("BACKFILL") == "true" {
		framework.Event(c, "insured", func(s *parcel, _ insured) { s.Weight += 100 })
		framework.Backfill(c, "insure", insure)
	}
	if os.Getenv("RETIRE") != "" {
		c.RetireCall("book")
		c.RetireTimer("remind")
		c.RetireTimer("expire")
	}
}

type insured struct{}

// insure adds the weight of a sturdy box. While the carrier is down, it fails for a parcel that is not booked.
func insure(d *framework.Decider, s parcel) error {
	if s.Booked == 0 && os.Getenv("CARRIER") == "down" {
		return errors.New("the carrier is down")
	}
	return d.Append(insured{})
}
