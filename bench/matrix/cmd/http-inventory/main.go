// Command http-inventory is the baseline's inventory service.
package main

import (
	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/warehouse"
)

func main() {
	baseline.Main(baseline.Inventory, func(p *baseline.Program) error {
		baseline.Serve(p, "/reserve", warehouse.Reserve(p))
		baseline.ServeRead(p, "/stock", warehouse.Stock(p))
		return nil
	})
}
