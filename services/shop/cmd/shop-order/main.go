// Command shop-order runs one instance of the order service.
package main

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/internal/roles"
	"github.com/stela-db/stela/services/shop/order"
)

type settings struct {
	catalogue order.Catalogue
	timeout   time.Duration
}

func main() {
	var s settings
	roles.Main(event.Order, s.flags, s.serve, order.New(order.Catalogue{}, order.DefaultPaymentTimeout).Definition)
}

func (s *settings) flags(flags *flag.FlagSet) (check func() error) {
	roles.CurrencyFlag(flags, &s.catalogue.Currency)
	flags.DurationVar(&s.timeout, "payment-timeout", order.DefaultPaymentTimeout, "`time` after which an unpaid order is cancelled")
	prices := roles.PairsFlag(flags, "price", "a price as `SKU=AMOUNT`, such as TEA=4.50; replaces the demo's price list")
	return func() (err error) {
		if s.timeout <= 0 {
			return fmt.Errorf("--payment-timeout is %v; use a time above 0, such as 15m", s.timeout)
		}
		if s.catalogue.Prices = event.DefaultPrices(); len(prices) > 0 {
			clear(s.catalogue.Prices)
		}
		for sku, price := range prices {
			if s.catalogue.Prices[sku], err = event.ParseAmount(price, s.catalogue.Currency); err != nil {
				return fmt.Errorf("--price %q: %w", price, err)
			}
		}
		return nil
	}
}

func (s *settings) serve(ctx context.Context, host framework.Host) error {
	return framework.New(order.New(s.catalogue, s.timeout).Definition(), host.Config).Run(ctx)
}
