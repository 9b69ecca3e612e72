package main

import (
	"os"

	"github.com/stela-db/stela/services/framework"
)

func declare(c *framework.Entity[invoice]) {
	charges := framework.NewCall(c, "charge", charge, func(d *framework.Decider, _ invoice, _ int, e paid) error { return d.Append(e) })
	framework.On(c, "lots", "sold", nil, func(d *framework.Decider, _ invoice, e sale) error {
		charges.Start(d, e.Price)
		return d.Append(e)
	})
	if c.SetStateVersion(1); os.Getenv("CHANGE") == "retire" {
		c.RetireCall("charge")
	}
}
