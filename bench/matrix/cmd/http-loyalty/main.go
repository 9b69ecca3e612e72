// Command http-loyalty is the baseline's loyalty service.
package main

import (
	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/bench/matrix/internal/baseline/loyalty"
)

func main() {
	baseline.Main(baseline.Loyalty, func(p *baseline.Program) error {
		baseline.Serve(p, "/award", loyalty.Start(p))
		return nil
	})
}
