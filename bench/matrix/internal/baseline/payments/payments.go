// Package payments is the baselines' module that charges and refunds at the provider.
package payments

import (
	"context"

	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/state"
)

var payments = state.NewTable[provider.Entry]("payment")

// Charge returns the call that charges for an order.
func Charge(p *baseline.Program) baseline.Call[provider.Charge, provider.Entry] {
	return recorded(p, baseline.Remote[provider.Charge, provider.Entry](p, baseline.Provider, "/v1/charges"))
}

// Refund returns the call that refunds an order's charge and prevents a later one.
func Refund(p *baseline.Program) baseline.Call[string, provider.Entry] {
	void := baseline.Remote[map[string]string, provider.Entry](p, baseline.Provider, "/v1/voids")
	return recorded(p, func(ctx context.Context, id string) (provider.Entry, error) {
		return void(ctx, map[string]string{"key": id})
	})
}

// recorded stores the provider's response to each call.
func recorded[In any](p *baseline.Program, call baseline.Call[In, provider.Entry]) baseline.Call[In, provider.Entry] {
	return func(ctx context.Context, in In) (provider.Entry, error) {
		entry, err := call(ctx, in)
		if err != nil {
			return entry, err
		}
		return entry, p.Update(func(tx *state.Tx) { payments.Put(tx, entry, entry.Key) })
	}
}
