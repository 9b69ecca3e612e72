package main

import (
	"time"

	"github.com/stela-db/stela/services/framework"
)

// A Summary is an account in the list of its owner.
type Summary struct {
	Owner   string    `json:"owner"`
	Balance int       `json:"balance"`
	Since   time.Time `json:"since"`
}

func summaries() *framework.ReadModel[Summary] {
	m := framework.NewReadModel[Summary]("summaries")
	framework.ProjectEach(m, "accounts", "opened", nil, func(row *framework.Row[Summary], at framework.Envelope, e opened) {
		row.State = Summary{Owner: e.Owner, Balance: e.Balance, Since: at.Time}
	})
	for eventType, sign := range bookings {
		framework.Project(m, "accounts", eventType, nil, func(s *Summary, e Move) { s.Balance += sign * e.Amount })
	}
	framework.Index(m, "by-owner", func(s Summary) (string, time.Time) { return s.Owner, s.Since })
	return m
}
