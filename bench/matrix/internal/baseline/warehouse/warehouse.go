// Package warehouse is the baselines' inventory module.
package warehouse

import (
	"context"

	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/inventory"
	"github.com/stela-db/stela/services/state"
)

var (
	stocks = state.NewTable[int64]("stock")
	// reservations has what each order was short of, which is nothing if it got its articles.
	reservations = state.NewTable[[]event.Shortage]("reservation")
)

// Reserve returns the call that reserves all lines of an order, or says what is missing.
func Reserve(p *baseline.Program) baseline.Call[event.OrderPlaced, []event.Shortage] {
	return func(_ context.Context, o event.OrderPlaced) (missing []event.Shortage, err error) {
		err = p.Update(func(tx *state.Tx) {
			var known bool
			if missing, known = reservations.Get(tx, o.OrderID); known {
				return
			}
			inStock := func(sku string) int64 { return available(tx, sku) }
			for _, e := range (inventory.Rules{}).Reserve(o.OrderID, o.Lines, inStock) {
				if rejected, ok := e.(event.StockRejected); ok {
					missing = rejected.Missing
				}
				for _, move := range event.StockMoves(e) {
					stocks.Put(tx, inStock(move.SKU)+move.Delta.Available, move.SKU)
				}
			}
			reservations.Put(tx, missing, o.OrderID)
		})
		return missing, err
	}
}

// Stock returns the call that reads the available pieces of an article.
func Stock(p *baseline.Program) baseline.Call[string, int64] {
	return func(_ context.Context, sku string) (pieces int64, err error) {
		err = p.Read(func(tx *state.Tx) { pieces = available(tx, sku) })
		return pieces, err
	}
}

func available(tx *state.Tx, sku string) int64 {
	pieces, found := stocks.Get(tx, sku)
	if !found && sku == baseline.Article {
		return baseline.OpeningStock
	}
	return pieces
}
