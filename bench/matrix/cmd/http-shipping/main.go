// Command http-shipping is the baseline's shipping service.
package main

import (
	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/parcels"
)

func main() {
	baseline.Main(baseline.Shipping, func(p *baseline.Program) error {
		baseline.Serve(p, "/dispatch", parcels.Dispatch(p))
		return nil
	})
}
