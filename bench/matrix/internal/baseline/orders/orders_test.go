package orders

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/parcels"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/warehouse"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/state"
)

func TestForms(t *testing.T) {
	for name, c := range map[string]struct {
		options  baseline.Options
		sku      string
		failures int // of the charge
		accepted bool
		status   string
	}{
		"in stock":          {baseline.Options{}, baseline.Article, 0, true, api.Shipped},
		"sold out":          {baseline.Options{}, baseline.SoldOut, 0, true, api.Refunded},
		"plain gives up":    {baseline.Options{}, baseline.Article, 1, false, api.Placed},
		"resilient voids":   {baseline.Options{Resilient: true}, baseline.Article, 1, false, api.Refunded},
		"the queue retries": {baseline.Options{Queue: true}, baseline.Article, 3, true, api.Shipped},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				database, err := state.Open(state.Config{Dir: t.TempDir()})
				if err != nil {
					t.Fatal(err)
				}
				defer database.Close()
				p := baseline.NewProgram(c.options, database)
				s := &service{
					Program: p, slots: make(chan struct{}, 1),
					Reserve: warehouse.Reserve(p), Dispatch: parcels.Dispatch(p),
					Refund: func(context.Context, string) (provider.Entry, error) {
						return provider.Entry{Status: provider.Voided}, nil
					},
					Charge: func(context.Context, provider.Charge) (provider.Entry, error) {
						if c.failures--; c.failures >= 0 {
							return provider.Entry{}, errors.New("the provider is down")
						}
						return provider.Entry{Status: provider.Charged}, nil
					},
				}
				_, err = s.place(t.Context(), event.OrderPlaced{OrderID: "1", Lines: []event.Line{{SKU: c.sku, Quantity: 1}}})
				time.Sleep(time.Minute)
				p.Read(func(tx *state.Tx) {
					o, _ := rows.Get(tx, "1")
					if _, queued := jobs.Get(tx, "1"); queued || o.View.Status != c.status || (err == nil) != c.accepted {
						t.Errorf("status %s, queued %v, error %v", o.View.Status, queued, err)
					}
				})
			})
		})
	}
}
