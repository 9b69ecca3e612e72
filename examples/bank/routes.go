package main

import (
	"net/http"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

// receipt combines the states of two entities in one response.
func receipt(r *framework.Request) error {
	transfer, err := framework.Get[Transfer](r, "transfers", r.Name("id"))
	if err != nil {
		return err
	}
	payee, err := framework.Get[Account](r, "accounts", transfer.To)
	if err != nil {
		return err
	}
	return r.JSON(http.StatusOK, map[string]any{"payee": payee.Owner, "amount": transfer.Amount, "step": transfer.Step})
}

// noStore keeps balances out of caches.
func noStore(r *web.Request, next web.Handler) error {
	r.SetHeader("Cache-Control", "no-store")
	return next(r)
}
