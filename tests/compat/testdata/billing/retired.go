package main

import (
	"os"

	"github.com/stela-db/stela/services/framework"
)

func declareConditions(c *framework.Entity[account]) {
	if os.Getenv("CHANGE") == "retire" {
		c.RetireCall("charge")
		c.RetireTimer("remind")
	}
}
