package shop_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
)

// connect returns a client of the shop's log.
func (s *liveShop) connect() *client.Client {
	s.t.Helper()
	log, err := client.New(s.log)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { log.Close() })
	return log
}

// write appends an event as the topic's writer.
func (s *liveShop) write(topic, stream, kind, data string) {
	s.t.Helper()
	e := client.Event{ID: stream + kind, Type: kind, Source: event.Source(event.Writer(topic)), Time: time.Now(), Data: []byte(data)}
	if _, err := s.connect().Stream(topic, stream).Append(s.t.Context(), client.ExpectAny, e); err != nil {
		s.t.Fatal(err)
	}
}

// expect calls the gateway, with POST if there is a body, and checks the status and parts of the response.
func (s *liveShop) expect(path, body string, status int, parts ...string) string {
	s.t.Helper()
	c := web.NewClient(s.base, nil)
	defer c.Close()
	call := web.Call{Path: path}
	if body != "" {
		call.Method, call.Body = http.MethodPost, []byte(body)
	}
	var response web.Response
	err := s.persist(func() (err error) {
		response, err = c.Do(s.t.Context(), call)
		return err
	})
	matches := response.Status == status
	for _, part := range parts {
		matches = matches && strings.Contains(string(response.Body), part)
	}
	if !matches {
		s.t.Fatalf("%s: got %d %s (%v), want %d with %q", path, response.Status, response.Body, err, status, parts)
	}
	return string(response.Body)
}

func TestAcceptedOrderLosesItsID(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem(), event.Gateway, event.Query)
	s.expect("/v1/orders", `{"orderId":"7","customerId":"ada","lines":[{"sku":"A","quantity":1}]}`, 202)
	// The order service takes a Kafka client's order first.
	s.write(event.OrderEvents, "7", "order.placed",
		`{"orderId":"7","customerId":"bob","lines":[{"sku":"CUSTOM","qty":1,"unitPriceMinor":500}],"totalMinor":500,"currency":"EUR"}`)
	s.write(event.OrderCommands, "7", "order.cancel", `{"orderId":"7"}`)
	start(t, s.log, vfs.NewMem())

	own := s.expect("/v1/orders/7?until=SHIPPED&wait=30", "", 200, api.Rejected, "id_taken", `"ada"`)
	s.expect("/v1/orders/7?until=SHIPPED&wait=30&outside=true", "", 200, api.Shipped, `"bob"`)
	s.until("the rejection is in the log", func() bool {
		return strings.Contains(s.expect("/v1/orders/7/events", "", 200), "order.rejected")
	})
	own += s.expect("/v1/orders/7/events", "", 200)
	own += s.expect("/v1/orders?customerId=ada", "", 200, api.Rejected)
	own += s.expect("/v1/orders/7?at=2200-01-01T00:00:00Z", "", 200, api.Rejected)
	if strings.Contains(own, "CUSTOM") || strings.Contains(own, "shipment") {
		t.Errorf("ada sees bob's order: %s", own)
	}
	other := s.expect("/v1/orders?customerId=bob", "", 200, api.Shipped, `"orderId":"7"`)
	other += s.expect("/v1/orders/7/events?outside=true", "", 200, "shipment.dispatched")
	if strings.Contains(other, `"ada"`) || strings.Contains(other, "cancel") {
		t.Errorf("ada's requests have reached bob's order: %s", other)
	}
	s.expect("/v1/orders/7/cancel", "{}", 409, "id_taken")
}

func TestStatusNamesAStalledWarehouse(t *testing.T) {
	s := start(t, startLog(t), vfs.NewMem())
	s.write(event.InventoryEvents, event.DefaultWarehouse, "stock.counted", `{}`)
	inventory := framework.NewClient(s.address(event.Inventory), nil)
	s.until("the event is parked", func() bool {
		status, err := inventory.Status(t.Context())
		return err == nil && status.Parked > 0
	})
	s.expect("/v1/status", "", 200, `"status":"degraded"`, "shop parked list inventory")

	calls := gateway.NewClient(s.base, nil)
	defer calls.Close()
	_, receipt := calls.Receive(t.Context(), "A", 1, "1")
	_, correction := calls.Adjust(t.Context(), "A", api.AdjustRequest{Delta: 1, Reason: "count"}, "2")
	for _, err := range []error{receipt, correction} {
		if p, ok := errors.AsType[*web.Problem](err); !ok || p.Status != http.StatusServiceUnavailable || !strings.Contains(p.Detail, "parked") {
			t.Errorf("got %v, want 503 with the cause", err)
		}
	}
}
