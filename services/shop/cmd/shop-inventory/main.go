// Command shop-inventory runs one instance of the inventory service.
package main

import (
	"context"
	"flag"
	"fmt"
	"strconv"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/internal/roles"
	"github.com/stela-db/stela/services/shop/inventory"
)

type settings struct {
	opening map[string]int64
}

func main() {
	var s settings
	roles.Main(event.Inventory, s.flags, s.serve, inventory.New(inventory.DefaultRules()).Definition)
}

func (s *settings) flags(flags *flag.FlagSet) (check func() error) {
	stock := roles.PairsFlag(flags, "stock", "opening stock as `SKU=PIECES`, received once; replaces the demo's stock")
	return func() (err error) {
		if s.opening = event.DefaultOpening(); len(stock) > 0 {
			clear(s.opening)
		}
		for sku, pieces := range stock {
			if s.opening[sku], err = strconv.ParseInt(pieces, 10, 64); err != nil || s.opening[sku] < 1 {
				return fmt.Errorf("--stock %q: expected one piece or more", sku+"="+pieces)
			}
		}
		return nil
	}
}

func (s *settings) serve(ctx context.Context, host framework.Host) error {
	warehouses := inventory.New(inventory.DefaultRules())
	var err error
	if host.First, err = warehouses.Opening(s.opening); err != nil {
		return err
	}
	service := framework.New(warehouses.Definition(), host.Config)
	warehouses.Serve(service)
	return service.Run(ctx)
}
