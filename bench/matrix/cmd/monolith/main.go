// Command monolith runs all modules of the baseline shop with one database.
package main

import (
	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/orders"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/parcels"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/payments"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/warehouse"
)

func main() {
	baseline.Main(baseline.Front, func(p *baseline.Program) error {
		return orders.Start(p, orders.Modules{
			Charge:   payments.Charge(p),
			Refund:   payments.Refund(p),
			Reserve:  warehouse.Reserve(p),
			Stock:    warehouse.Stock(p),
			Dispatch: parcels.Dispatch(p),
		})
	})
}
