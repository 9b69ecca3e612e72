package main

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/postgres"
	"github.com/stela-db/stela/services/web"
)

// A Line is one line of an account's statement, with the balance after it.
type Line struct {
	Time     time.Time `json:"time"`
	Kind     string    `json:"kind"`
	Transfer string    `json:"transfer,omitempty"`
	Amount   int       `json:"amount"`
	Balance  int       `json:"balance"`
}

func statements(url string) framework.Component {
	m := postgres.NewReadModel("statements", postgres.Config{URL: url, Version: 1, Tables: `
		create table lines (
			account text, version bigint, time timestamptz, kind text, transfer text, amount bigint,
			primary key (account, version))`})
	add := func(b *postgres.Batch, at framework.Envelope, transfer string, amount int) {
		b.Exec(`insert into lines values ($1, $2, $3, $4, $5, $6)`, at.Key, at.Version, at.Time, at.Type, transfer, amount)
	}
	postgres.Project(m, "accounts", "opened", func(b *postgres.Batch, at framework.Envelope, e opened) {
		add(b, at, "", e.Balance)
	})
	for eventType, sign := range bookings {
		postgres.Project(m, "accounts", eventType, func(b *postgres.Batch, at framework.Envelope, e Move) {
			add(b, at, e.Transfer, sign*e.Amount)
		})
	}
	postgres.OnErase(m, "accounts", func(b *postgres.Batch, account string) {
		b.Exec(`delete from lines where account = $1`, account)
	})
	postgres.Query(m, "/{account}", func(ctx context.Context, tx pgx.Tx, r *web.Request) ([]Line, error) {
		rows, err := tx.Query(ctx, `
			select time, kind, transfer, amount, sum(amount) over (order by version)
			from lines where account = $1 order by version desc limit 100`, r.Name("account"))
		if err != nil {
			return nil, err
		}
		return pgx.CollectRows(rows, pgx.RowToStructByPos[Line])
	})
	return m
}
