// Command http-order is the baseline service that takes orders and calls the other services.
package main

import (
	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/orders"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/provider"
)

func main() {
	baseline.Main(baseline.Front, func(p *baseline.Program) error {
		return orders.Start(p, orders.Modules{
			Charge:   baseline.Remote[provider.Charge, provider.Entry](p, baseline.Payment, "/charge"),
			Refund:   baseline.Remote[string, provider.Entry](p, baseline.Payment, "/refund"),
			Reserve:  baseline.Remote[event.OrderPlaced, []event.Shortage](p, baseline.Inventory, "/reserve"),
			Stock:    baseline.Remote[string, int64](p, baseline.Inventory, "/stock"),
			Dispatch: baseline.Remote[string, api.ViewShipment](p, baseline.Shipping, "/dispatch"),
		})
	})
}
