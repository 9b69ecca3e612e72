package shop_test

import (
	"context"
	"encoding/binary"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

// A heldFetches delays Kafka's Fetch requests, so that states fall behind a log that responds.
type heldFetches struct {
	net.Conn
	held *atomic.Bool
}

func (c heldFetches) Write(b []byte) (int, error) {
	for len(b) > 6 && kmsg.Key(binary.BigEndian.Uint16(b[4:])) == kmsg.Fetch && c.held.Load() {
		time.Sleep(100 * time.Millisecond)
	}
	return c.Conn.Write(b)
}

func TestAStateThatIsBehindDeniesNothing(t *testing.T) {
	withVirtualShop(t, 1, func(t *testing.T, s *virtualShop) {
		var held atomic.Bool
		log := s.ClientConfig()
		log.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := s.ClientConfig().Dial(ctx, network, address)
			return heldFetches{conn, &held}, err
		}
		expect := func(want int, call web.Call) {
			t.Helper()
			if response, err := s.front.Do(t.Context(), call); response.Status != want {
				t.Errorf("%s: status %d, want %d: %v", call.Path, response.Status, want, err)
			}
		}
		get := func(want int, paths ...string) {
			t.Helper()
			for _, path := range paths {
				expect(want, web.Call{Path: path})
			}
		}
		order := "/v1/orders/" + event.OrderID("c", "1")
		reads := []string{"/readyz", order, order + "?wait=0", "/v1/orders", "/v1/orders?customerId=c", "/v1/stock", "/v1/stock/A"}
		correction := web.Call{
			Method: http.MethodPost, Path: "/v1/stock/A/adjust", Headers: map[string]string{"Idempotency-Key": "k"},
			Body: api.AdjustRequest{Delta: -1, Reason: "broken"},
		}

		// A running read model falls behind.
		stop := s.run(log, event.Gateway, event.Query, event.Inventory)
		held.Store(true)
		time.Sleep(6 * time.Second) // The fetches that were under way have ended.
		if got := s.submit("1", time.Minute); got != "accepted" {
			t.Error(got)
		}
		get(http.StatusServiceUnavailable, order, "/v1/orders?customerId=c")
		get(http.StatusOK, "/v1/stock/A")
		held.Store(false)
		stop()

		// The states are folded again from the start, as after an upgrade.
		held.Store(true)
		defer s.run(log, event.Gateway, event.Query, event.Inventory)()
		get(http.StatusServiceUnavailable, reads...)
		expect(http.StatusServiceUnavailable, correction)
		get(http.StatusOK, order+"/events") // Histories and cancellations read the log.
		expect(http.StatusAccepted, web.Call{Method: http.MethodPost, Path: order + "/cancel"})

		held.Store(false)
		time.Sleep(10 * time.Second)
		get(http.StatusOK, reads...)
		expect(http.StatusAccepted, correction)
		get(http.StatusNotFound, "/v1/orders/none", "/v1/orders/none?wait=0", "/v1/orders/none?until=SHIPPED", "/v1/stock/none")

		// An event that the read model has parked may be the one that creates the row.
		writer, err := client.New(log)
		if err != nil {
			t.Fatal(err)
		}
		defer writer.Close()
		for topic, role := range map[string]string{event.OrderCommands: event.Gateway, event.InventoryEvents: event.Inventory} {
			unknown := client.Event{ID: "1", Type: "from.a.later.release", Source: event.Source(role), Data: []byte("{}")}
			if _, err := writer.Stream(topic, "parked").Append(t.Context(), client.ExpectNone, unknown); err != nil {
				t.Fatal(err)
			}
		}
		get(http.StatusServiceUnavailable, "/v1/orders/parked", "/v1/stock/none")
		get(http.StatusNotFound, "/v1/orders/none")

		// Without the log, the read model cannot know what it lacks.
		s.Stop(1)
		get(http.StatusOK, order, "/v1/stock/A")
		get(http.StatusServiceUnavailable, "/v1/orders/none", "/v1/stock/none")
	})
}
