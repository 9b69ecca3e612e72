package shop_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
)

// Events of a newer release, in any topic, stop no service: their orders wait, others go on, and every state can be
// rebuilt.
func TestEventsOfANewerRelease(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem())
	log, err := client.New(s.log)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	s.order("before", 2)
	writers := map[string]string{event.OrderEvents: "before-0", event.PaymentEvents: "before-0", event.ShippingEvents: "unborn"}
	for topic, stream := range writers {
		e := client.Event{ID: "new", Type: "from.the.future", Source: event.Source(event.Writer(topic)), Time: time.Now(), Data: []byte(`{}`)}
		if _, err := log.Stream(topic, stream).Append(t.Context(), client.ExpectAny, e); err != nil {
			t.Fatal(err)
		}
	}
	s.order("after", 5)
	for _, role := range shop.Stateful() {
		s.rebuild(role, role == event.Order)
	}
	s.order("later", 2)

	// An order whose stream is parked is decided on when the stream is released.
	c := web.NewClient(s.address(event.Shipping), nil)
	defer c.Close()
	parked := func() (report struct{ Count int }) {
		s.until("parked events", func() bool {
			response, err := c.Do(t.Context(), web.Call{Path: "/ops/parked"})
			return err == nil && json.Unmarshal(response.Body, &report) == nil
		})
		return report
	}
	order := gateway.NewOrder{OrderID: "unborn", CustomerID: "c", Lines: []gateway.NewLine{{SKU: "A", Quantity: 1}}}
	if err := s.persist(func() error { _, _, err := s.calls.Submit(t.Context(), order, ""); return err }); err != nil {
		t.Fatal(err)
	}
	s.until("inputs of the order are parked", func() bool { return parked().Count > 1 })
	s.stop()
	s.run()
	s.calls = gateway.NewClient(s.base, nil)
	for _, role := range shop.Stateful() {
		address := s.address(role)
		s.until("dropped by "+role, func() bool {
			w := web.NewClient(address, nil)
			defer w.Close()
			_, err := w.Do(t.Context(), web.Call{Method: "POST", Path: "/ops/parked/drop", Body: map[string]bool{"all": true}})
			return err == nil
		})
	}
	s.until("shipped after all", func() bool {
		view, err := s.calls.Order(t.Context(), "unborn", gateway.GetOptions{})
		return err == nil && view.Status == api.Shipped
	})
	for _, role := range shop.Stateful() {
		s.rebuild(role, false)
	}
}

// The stream of a warehouse has events of all orders: one of an unknown type delays no order in the services that read
// it.
func TestNewerEventOfAWarehouse(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem(), event.Shipping)
	log, err := client.New(s.log)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	reserved, err := json.Marshal(event.StockReserved{OrderID: "1", Lines: []event.Item{{SKU: "A", Quantity: 1}}})
	if err != nil {
		t.Fatal(err)
	}
	source := event.Source(event.Inventory)
	_, err = log.Stream(event.InventoryEvents, event.DefaultWarehouse).Append(t.Context(), client.ExpectAny,
		client.Event{ID: "1", Type: "from.the.future", Source: source, Time: time.Now(), Data: []byte(`{}`)},
		client.Event{ID: "2", Type: event.StockReserved{}.EventType(), Source: source, Time: time.Now(), Data: reserved})
	if err != nil {
		t.Fatal(err)
	}
	s.until("the order behind it is shipped", func() bool {
		events, _, err := log.Stream(event.ShippingEvents, "1").Read(t.Context(), client.ReadRequest{})
		return err == nil && len(events) == 2
	})
}
