package shipping_test

import (
	"testing"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/frameworktest"
	"github.com/stela-db/stela/services/shop/shipping"
)

func TestDecisions(t *testing.T) {
	type input struct {
		topic, key string
		data       event.Event
	}
	var (
		captured = input{event.PaymentEvents, "1", event.PaymentCaptured{OrderID: "1"}}
		reserved = input{event.InventoryEvents, "wh-1", event.StockReserved{OrderID: "1"}}
		rejected = input{event.InventoryEvents, "wh-1", event.StockRejected{OrderID: "1"}}
		cancel   = input{event.OrderEvents, "1", event.OrderCancelRequested{OrderID: "1"}}

		prepared   = event.ShipmentPrepared{OrderID: "1", ShipmentID: "shp-1"}
		dispatched = event.ShipmentDispatched{OrderID: "1", ShipmentID: "shp-1", Carrier: "stela-post", TrackingNo: "SP045184534073"}

		ready     = []any{prepared}
		shipped   = []any{prepared, dispatched}
		short     = []any{event.ShipmentCancelled{OrderID: "1", Reason: "stock.rejected"}}
		cancelled = []any{event.ShipmentCancelled{OrderID: "1", Reason: "order.cancel_requested"}}
	)
	for name, c := range map[string]struct {
		given []any
		in    input
		want  []any
	}{
		"paid":                       {nil, captured, ready},
		"paid after dispatch":        {shipped, captured, nil},
		"paid after cancelled":       {cancelled, captured, nil},
		"reserved":                   {ready, reserved, []any{dispatched}},
		"reserved before paid":       {nil, reserved, shipped},
		"reserved after cancelled":   {cancelled, reserved, nil},
		"rejected":                   {ready, rejected, short},
		"rejected before paid":       {nil, rejected, short},
		"cancel":                     {ready, cancel, cancelled},
		"cancel before anything":     {nil, cancel, cancelled},
		"cancel after dispatch":      {shipped, cancel, []any{event.ShipmentCancelRefused{OrderID: "1"}}},
		"another service's business": {ready, input{event.OrderEvents, "1", event.OrderPaid{OrderID: "1"}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			frameworktest.For(t, shipping.New()).Given("1", c.given...).
				WhenEvent(c.in.topic, c.in.key, c.in.data.EventType(), c.in.data).Then(c.want...).
				WhenEvent(c.in.topic, c.in.key, c.in.data.EventType(), c.in.data).Then()
		})
	}
}
