package shop_test

import (
	"net/http"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

func TestShopWithErasedStreams(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem())
	log, ctx := connect(t, s.log), t.Context()
	roles := []string{event.Order, event.Payment, event.Inventory, event.Shipping, event.Query}
	settle := func() {
		t.Helper()
		for _, role := range roles {
			c := framework.NewClient(s.address(role), nil)
			s.until(role+" has caught up", func() bool {
				status, err := c.Status(ctx)
				return err == nil && status.LagEvents == 0 && status.Parked == 0
			})
		}
	}
	erase := func(streams ...*client.Stream) {
		t.Helper()
		for _, stream := range streams {
			_, err := stream.Erase(ctx, client.ExpectAny, client.End)
			succeed(t, err)
		}
		for _, stream := range streams {
			succeed(t, stream.AwaitErasure(ctx, nil))
		}
		settle()
		for _, role := range roles {
			s.rebuild(role, false)
		}
	}
	s.order("o", 3)
	settle()
	warehouse := log.Stream(event.InventoryEvents, event.DefaultWarehouse)
	for _, stream := range []*client.Stream{warehouse, log.Stream(event.OrderEvents, "o-2")} {
		_, err := stream.Truncate(ctx, client.ExpectAny, client.End)
		succeed(t, err)
	}
	payment := log.Stream(event.PaymentEvents, "o-1")
	erase(payment, log.Stream(event.OrderCommands, "o-0"), log.Stream(event.OrderEvents, "o-0"),
		log.Stream(event.PaymentEvents, "o-0"), log.Stream(event.ShippingEvents, "o-0"))
	caller := web.NewClient(s.base, nil)
	defer caller.Close()
	wantResponse(t, caller, web.Call{Path: "/v1/orders/o-0"}, http.StatusGone, "was erased")
	wantResponse(t, caller, web.Call{Path: "/v1/orders/o-0?at=2100-01-01T00:00:00Z"}, http.StatusGone, "was erased")
	again := []byte(`{"orderId":"o-0","customerId":"ada","lines":[{"sku":"A","quantity":1}]}`)
	wantResponse(t, caller, web.Call{Method: http.MethodPost, Path: "/v1/orders", Body: again}, http.StatusGone, "was erased")
	wantResponse(t, caller, web.Call{Path: "/v1/orders/o-2?at=2100-01-01T00:00:00Z"}, http.StatusOK, "SHIPPED")

	// New states read all inputs again, including the order whose payment was erased.
	s.stop()
	for _, role := range roles {
		_, err := s.fs.Stat("shop/" + role)
		succeed(t, err)
		succeed(t, s.fs.RemoveAll("shop/"+role))
	}
	s.run()
	s.order("after", 1)
	settle()
	if events, err := payment.All(ctx); err != nil || len(events) != 1 {
		t.Errorf("the erased payment was repeated: %+v, %v", events, err)
	}
	erase(warehouse)
}
