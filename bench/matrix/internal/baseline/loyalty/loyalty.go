// Package loyalty is the module that the matrix adds to the running baselines.
package loyalty

import (
	"context"
	"net/http"

	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// awards has a row per customer and order, so that a repeated call counts once.
var awards = state.NewTable[int64]("award")

// Start serves the customers' points, and returns the call that awards those of a shipped order.
func Start(p *baseline.Program) baseline.Call[event.OrderPlaced, struct{}] {
	p.Web.Handle(http.MethodGet, "/loyalty/{customer}", func(r *web.Request) error {
		var account struct{ Orders, Points int64 }
		if err := p.Read(func(tx *state.Tx) {
			for _, points := range awards.Scan(tx, r.Name("customer")) {
				account.Orders++
				account.Points += points
			}
		}); err != nil {
			return err
		}
		return r.JSON(http.StatusOK, account)
	})
	return func(_ context.Context, o event.OrderPlaced) (struct{}, error) {
		return struct{}{}, p.Update(func(tx *state.Tx) { awards.Put(tx, o.TotalMinor/100, o.CustomerID, o.OrderID) })
	}
}
