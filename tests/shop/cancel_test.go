package shop_test

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/psp"
)

func TestCancel(t *testing.T) {
	// Without inventory, a paid order waits.
	s := start(t, startLog(t), vfs.NewMem(), event.Gateway, event.Query, event.Order, event.Payment, psp.Name)
	const order = `"customerId":"ada","lines":[{"sku":"A","quantity":1}],"shipTo":{"city":"Cork"}}`
	s.expect("/v1/orders", `{"orderId":"paid",`+order, 202)
	s.expect("/v1/orders/paid?until=PAID&wait=30", "", 200, "PAID")
	s.expect("/v1/orders/paid/cancel", `{"reason":"ordered twice"}`, 202, `"duplicate":false`)
	s.expect("/v1/orders/paid/cancel", `{}`, 202, `"duplicate":true`)
	s.expect("/v1/orders", `{"orderId":"paid",`+order, 202)
	start(t, s.log, vfs.NewMem(), event.Shipping)
	s.expect("/v1/orders/paid?until=REFUNDED&wait=30", "", 200, "REFUNDED", `"refunded":{"minor":1000`)
	s.until("the reason is shown", func() bool { return strings.Contains(s.expect("/v1/orders/paid", "", 200), "ordered twice") })
	s.expect("/v1/orders/paid/cancel", `{}`, 200, "REFUNDED", `"duplicate":true`)
	if history := s.expect("/v1/orders/paid/events", "", 200); strings.Count(history, `"topic":"order-commands"`) != 2 {
		t.Errorf("want one submission and one cancellation: %s", history)
	}

	start(t, s.log, vfs.NewMem(), event.Inventory)
	for method, want := range map[string]string{"card": "already shipped", "declined": "DECLINED"} {
		s.expect("/v1/orders", `{"orderId":"`+method+`","paymentMethod":"`+method+`",`+order, 202)
		s.expect("/v1/orders/"+method+"?until=SHIPPED&wait=30", "", 200)
		s.expect("/v1/orders/"+method+"/cancel", `{}`, 409, want)
	}
	s.expect("/v1/orders/unknown/cancel", `{}`, 404)
	s.expect("/v1/orders/paid/cancel", `{"reason":"`+strings.Repeat("x", 257)+`"}`, 400, "reason")
}
