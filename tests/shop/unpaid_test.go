package shop_test

import (
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
)

// The provider has charged, but payment is down and records nothing before the timeout.
func TestUnpaidOrderIsCancelledAndVoided(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem(), event.Gateway, event.Shipping, event.Query, psp.Name)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	add := func(role string) {
		running.Go(func() {
			config := shop.Config{Client: s.log, FS: s.fs, Address: s.base, Roles: []string{role}, PaymentTimeout: time.Millisecond}
			if err := shop.Run(t.Context(), config); err != nil {
				t.Error(err)
			}
		})
	}
	await := func(what string, reached func(api.View) bool) {
		s.until(what, func() bool {
			view, err := s.calls.Order(t.Context(), "1", gateway.GetOptions{})
			return err == nil && reached(view)
		})
	}
	bank := provider.NewClient(s.address(psp.Name), nil)
	if _, err := bank.Charge(t.Context(), provider.Charge{Key: "1", AmountMinor: 1000, Currency: "EUR"}); err != nil {
		t.Fatal(err)
	}
	add(event.Order)
	if err := s.persist(func() error {
		_, _, err := s.calls.Submit(t.Context(), gateway.NewOrder{OrderID: "1", CustomerID: "c", Lines: []gateway.NewLine{{SKU: "A", Quantity: 1}}}, "")
		return err
	}); err != nil {
		t.Fatal(err)
	}
	await("cancelled", func(v api.View) bool { return v.Shipment != nil && v.Shipment.State == "cancelled" })
	add(event.Payment)
	await("ended", func(v api.View) bool { return api.IsFinal(v.Status) })
	if ledger, err := bank.Ledger(t.Context(), ""); err != nil || ledger.ChargedMinor != 1000 || ledger.RefundedMinor != 1000 {
		t.Errorf("ledger %+v, %v", ledger, err)
	}
}
