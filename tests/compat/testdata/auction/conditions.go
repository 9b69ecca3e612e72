package main

import (
	"github.com/stela-db/stela/services/framework"
)

func declare(c *framework.Entity[invoice]) {
	framework.On(c, "lots", "sold", nil, func(d *framework.Decider, _ invoice, e sale) error { return d.Append(e) })
	framework.Call(c, "charge", func(s invoice) (int, bool) { return s.Due, true }, charge,
		func(d *framework.Decider, _ invoice, e paid) error { return d.Append(e) })
}
