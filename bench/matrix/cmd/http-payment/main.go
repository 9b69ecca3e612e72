// Command http-payment is the baseline's payment service.
package main

import (
	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/payments"
)

func main() {
	baseline.Main(baseline.Payment, func(p *baseline.Program) error {
		baseline.Serve(p, "/charge", payments.Charge(p))
		baseline.Serve(p, "/refund", payments.Refund(p))
		return nil
	})
}
