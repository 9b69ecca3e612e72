package shop_test

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
)

// The result of an order follows from what the provider did, whatever it responded. Many payments that are refused, or
// get no response, delay no others.
func TestPaymentsFollowWhatTheProviderDid(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem())
	want := map[string]string{}
	submit := func(id, method, status string) {
		order := gateway.NewOrder{OrderID: id, CustomerID: "c", PaymentMethod: method, Lines: []gateway.NewLine{{SKU: "LAMP", Quantity: 1}}}
		if err := s.persist(func() error { _, _, err := s.calls.Submit(t.Context(), order, ""); return err }); err != nil {
			t.Fatal(err)
		}
		want[id] = status
	}
	for i := range 80 {
		submit(fmt.Sprintf("a-%d", i), "invalid", api.Declined)
	}
	for i := range 40 {
		submit(fmt.Sprintf("b-%d", i), "broken", "")
		submit(fmt.Sprintf("m-%d", i), "mute", "")
	}
	for method, status := range map[string]string{
		"card": api.Shipped, "pending": api.Shipped, "silent": api.Shipped, "busy": api.Shipped,
		"short": api.Declined, "late": api.Declined, "declined:stolen": api.Declined,
	} {
		submit("z-"+method[:4], method, status)
	}
	calls := provider.NewClient(s.address(psp.Name), nil)
	for id, status := range want {
		if status == "" { // it has no final status
			continue
		}
		var view api.View
		s.until("the end of "+id, func() bool {
			var err error
			view, err = s.calls.Order(t.Context(), id, gateway.GetOptions{})
			return err == nil && api.IsFinal(view.Status)
		})
		if view.Status != status || status == api.Shipped && view.Payment.Captured.Minor != 4900 {
			t.Errorf("%s is %s with %+v, want %s", id, view.Status, view.Payment, status)
		}
	}
	s.until("charges for shipped orders only", func() bool {
		ledger, err := calls.Ledger(t.Context(), "")
		if err != nil {
			return false
		}
		for _, e := range ledger.Entries {
			retained := int64(0)
			if want[e.Key] == api.Shipped {
				retained = 4900
			}
			if e.AmountMinor-e.RefundedMinor != retained {
				return false
			}
		}
		return true
	})
}
