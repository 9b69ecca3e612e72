// Auction is a service that is built from this file and either conditions.go or explicit.go.
// The variable CHANGE selects a refactoring.
package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/stela-db/stela/services/framework"
)

type (
	sale        struct{ Price int }
	saleWithFee struct{ Price, Fee int }
	saleInCents struct{ Cents int }
	invoice     struct{ Due, Paid int }
	paid        struct{}
)

func name(first, changed string) string {
	if os.Getenv("CHANGE") == changed {
		return changed
	}
	return first
}

func newLots[E any](price func(E) int) framework.Component {
	c := framework.NewEntity[sale]("lots")
	c.SetStateVersion(1) // The state is to outlast the build.
	framework.Event(c, name("sold", "won"), func(s *sale, e E) { s.Price = price(e) })
	framework.Command(c, "sell", func(d *framework.Decider, _ sale, e E) error { return d.Append(e) })
	return c
}

func charge(_ context.Context, key string, _ int) (paid, error) {
	return paid{}, os.WriteFile(filepath.Join(os.Getenv("CHARGES"), key), nil, 0o600)
}

func main() {
	lots := newLots(func(e sale) int { return e.Price })
	switch os.Getenv("CHANGE") {
	case "fee":
		lots = newLots(func(e saleWithFee) int { return e.Price + e.Fee })
	case "cents":
		lots = newLots(func(e saleInCents) int { return e.Cents })
	}
	c := framework.NewEntity[invoice](name("invoices", "billing"))
	framework.Event(c, "issued", func(s *invoice, e sale) { s.Due = e.Price })
	framework.Event(c, "paid", func(s *invoice, _ paid) { s.Paid++ })
	declare(c)
	framework.MainAll("auction", lots, c)
}
