package shop_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
)

// Events with unexpected order ids, in any topic, stop no service and no other order.
func TestEventsWithStrangeOrders(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem())
	log, err := client.New(s.log)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	strange := []string{
		strings.Repeat("x", 1000), strings.Repeat("é", 5000), strings.Repeat("x", 70_000), "..", ".", "a/b", "a b", "%2F", "%", "?", "#", "\x00", "\n", "ü", "\"", "\\", " ", "a\x7f",
	}
	line := event.Line{SKU: "A", Quantity: 1, UnitPriceMinor: 1000}
	for i, id := range strange {
		for topic, data := range map[string]event.Event{
			event.OrderEvents:    event.OrderPlaced{OrderID: id, TotalMinor: 1000, Currency: "EUR", Lines: []event.Line{line}},
			event.PaymentEvents:  event.PaymentCaptured{OrderID: id, AmountMinor: 1000, Lines: []event.Line{line}},
			event.ShippingEvents: event.ShipmentDispatched{OrderID: id, ShipmentID: "s"},
			event.OrderCommands:  event.OrderCancel{OrderID: id},
		} {
			value, err := json.Marshal(data)
			if err != nil {
				t.Fatal(err)
			}
			key := fmt.Sprint("strange-", i)
			e := client.Event{ID: key + topic, Type: data.EventType(), Source: event.Source(event.Writer(topic)), Time: time.Now(), Data: value}
			if _, err := log.Stream(topic, key).Append(t.Context(), client.ExpectAny, e); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, role := range []string{event.Order, event.Payment, event.Inventory, event.Shipping} {
		c := framework.NewClient(s.address(role), nil)
		s.until(role+" has dealt with them", func() bool {
			status, err := c.Status(t.Context())
			return err == nil && status.LagEvents == 0
		})
	}
	s.order("after", 10)
}

// An opening stock that the log rejects is skipped; the warehouse starts without it.
func TestStrangeOpeningStock(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem(), event.Shipping)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	opening := map[string]int64{"A": 5, strings.Repeat("x", 3<<20): 1}
	go func() {
		s.done <- shop.Run(ctx, shop.Config{Client: s.log, Data: "other", FS: s.fs, Address: s.base, Roles: []string{event.Inventory}, Opening: opening})
	}()
	s.untilReady(event.Inventory)
	cancel()
	if err := <-s.done; err != nil {
		t.Error(err)
	}
}
