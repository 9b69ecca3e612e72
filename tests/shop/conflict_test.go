package shop_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
)

// An order id belongs to one order, also if the order was not submitted through the gateway.
func TestAnotherOrderUnderTheSameID(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem())
	log, err := client.New(s.log)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	producer, err := log.Producer(client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	for id, key := range map[string][]byte{"9827": nil, "9828": []byte("9828")} {
		value := fmt.Appendf(nil, `{"orderId":%q,"total":129.00,"status":"CREATED"}`, id)
		if err := producer.Produce(t.Context(), &client.Record{Topic: event.OrderEvents, Key: key, Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	submit := func(id, sku string, quantity int64) error {
		return s.persist(func() error {
			_, _, err := s.calls.Submit(t.Context(), gateway.NewOrder{
				OrderID: id, CustomerID: "me", Lines: []gateway.NewLine{{SKU: sku, Quantity: quantity}}, PaymentMethod: "card",
			}, "")
			return err
		})
	}
	if err := submit("ours", "BOOK", 2); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"9827", "9828", "ours"} {
		s.until("shipped: "+id, func() bool {
			view, err := s.calls.Order(t.Context(), id, gateway.GetOptions{})
			return err == nil && view.Status == api.Shipped
		})
	}
	for _, id := range []string{"9827", "9828", "ours"} {
		if err := submit(id, "BOOK", 1); err == nil || !strings.Contains(err.Error(), "order "+id+" already exists with other content") {
			t.Errorf("other lines under the id %s: %v", id, err)
		}
	}
	if err := submit("ours", "BOOK", 2); err != nil {
		t.Errorf("the same order again: %v", err)
	}
	// As other clients encode it: encoding/json would escape the address.
	c := web.NewClient(s.address(event.Gateway), nil)
	defer c.Close()
	raw := []byte(`{"orderId":"raw","customerId":"me","paymentMethod":"card","lines":[{"sku":"BOOK","quantity":1}],"shipTo":{"name": "Ada & <Sons>"}}`)
	for range 2 {
		if err := s.persist(func() error {
			_, err := c.Do(t.Context(), web.Call{Method: "POST", Path: "/v1/orders", Body: raw})
			return err
		}); err != nil {
			t.Errorf("an address with an ampersand: %v", err)
		}
		s.until("shipped: raw", func() bool {
			view, err := s.calls.Order(t.Context(), "raw", gateway.GetOptions{})
			return err == nil && view.Status == api.Shipped
		})
	}
}
