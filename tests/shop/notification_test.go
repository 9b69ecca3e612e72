package shop_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/mail"
	"github.com/stela-db/stela/services/shop/notification"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// A mailShop is a shop in virtual time whose notification service and mail server run apart from
// the other services, on the host "post".
type mailShop struct {
	t        *testing.T
	pipes    *network.Pipes
	log      *client.Client
	disk     vfs.FS
	stopCore func() // Idle services make minutes of virtual time slow.
}

func withMailShop(t *testing.T, test func(t *testing.T, s *mailShop)) {
	withVirtualNode(t, func(t *testing.T, s *mailShop) {
		s.runCore()
		defer func() { s.stopCore() }()
		test(t, s)
	})
}

// withVirtualNode runs a test with a node, but starts no service.
func withVirtualNode(t *testing.T, test func(t *testing.T, s *mailShop)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		defer time.Sleep(5 * time.Minute) // fasthttp's client has goroutines that outlive Close.
		s := &mailShop{t: t, pipes: network.NewPipes(), disk: vfs.NewMem()}
		node, err := server.New(server.Config{
			Storage: vfs.NewMem(), Network: s.pipes.Host("n"), SegmentBytes: 16 << 20, TailBytes: 1 << 20,
			Kafka: []server.Listener{{Bind: "n:9092"}}, HTTP: "n:9644",
		})
		succeed(t, err)
		defer node.Close()
		s.log, err = client.New(client.Config{Brokers: []string{"n:9092"}, HTTP: []string{"n:9644"}, Dial: s.dial("test")})
		succeed(t, err)
		defer s.log.Close()
		synctest.Wait() // A new cluster offers transactions only once it has raised its feature level.
		test(t, s)
	})
}

func (s *mailShop) dial(host string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		return s.pipes.Host(host).Dial(ctx, address)
	}
}

func (s *mailShop) runCore() {
	s.stopCore = sync.OnceFunc(s.run("shop", shop.Config{Roles: shop.CoreRoles(), FS: s.disk}))
}

func (s *mailShop) run(host string, config shop.Config) (stop func()) {
	if config.Address = host + ":8088"; config.FS == nil {
		config.FS = vfs.NewMem()
	}
	config.Client.Brokers, config.Client.Dial = []string{"n:9092"}, s.dial(host)
	if config.Client.HTTP == nil {
		config.Client.HTTP = []string{"n:9644"}
	}
	if config.Listen == nil {
		config.Listen = s.pipes.Host(host).Listen
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- shop.Run(ctx, config) }()
	return func() {
		cancel()
		if err := <-ended; err != nil {
			s.t.Error(err)
		}
	}
}

func (s *mailShop) runPost() (stop func()) {
	return s.run("post", shop.Config{Roles: []string{event.Notification, event.Mail}})
}

func (s *mailShop) until(what string, check func(context.Context) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Minute)
	defer cancel()
	if err := testcluster.Poll(ctx, check); err != nil {
		s.t.Fatalf("%s: %v", what, err)
	}
}

// call repeats a call until it succeeds.
func (s *mailShop) call(host, role string, call web.Call) {
	s.t.Helper()
	address, err := shop.AddressOf(host+":8088", role)
	succeed(s.t, err)
	c := web.NewClient(address, s.dial("test"))
	defer c.Close()
	s.until(call.Path, func(ctx context.Context) error {
		_, err := c.Do(ctx, call)
		return err
	})
}

func (s *mailShop) setMode(mode string) {
	s.call("post", event.Mail, web.Call{Method: http.MethodPut, Path: "/v1/mode", Body: api.MailMode{Mode: mode}})
}

// order places an order for a customer with the same id, and waits until it has a status.
func (s *mailShop) order(id, method, status string) {
	s.t.Helper()
	c := gateway.NewClient("shop:8088", s.dial("test"))
	defer c.Close()
	order := gateway.NewOrder{OrderID: id, CustomerID: id, PaymentMethod: method, Lines: []gateway.NewLine{{SKU: "A", Quantity: 1}}}
	s.until("order "+id, func(ctx context.Context) error {
		if _, _, err := c.Submit(ctx, order, ""); err != nil {
			return err
		}
		events, err := s.log.Stream(event.OrderEvents, id).All(ctx)
		if !slices.ContainsFunc(events, func(e client.Event) bool { return e.Type == "order."+strings.ToLower(status) }) {
			return fmt.Errorf("%d events, error %w", len(events), err)
		}
		return nil
	})
}

func (s *mailShop) ship(ids ...string) {
	s.t.Helper()
	for _, id := range ids {
		s.order(id, "card", api.Shipped)
	}
}

// awaitCalls waits until the service has read all orders, and has only so many calls left, all of them failing.
func (s *mailShop) awaitCalls(failing int64) {
	s.t.Helper()
	s.until("the calls", func(context.Context) error {
		var status framework.Status
		s.call("post", event.Notification, web.Call{Path: "/ops/status", Into: &status})
		if status.State != "ready" || status.LagEvents != failing || status.FailingCalls != failing {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
}

// expect waits until the orders with a mail are the given ones, and the other calls are failing.
func (s *mailShop) expect(failing int64, orders ...string) {
	s.t.Helper()
	s.until("the mails", func(context.Context) error {
		s.awaitCalls(failing)
		var mails []api.SentMail
		s.call("post", event.Mail, web.Call{Path: "/v1/mails", Into: &mails})
		var got []string
		for _, m := range mails {
			got = append(got, m.Key)
		}
		if slices.Sort(got); !slices.Equal(got, orders) {
			return fmt.Errorf("mails for %v, want %v", got, orders)
		}
		return nil
	})
}

// awaitEnd waits for the last event of an order's confirmation, and returns the data of all its records.
func (s *mailShop) awaitEnd(order, eventType string) (data string) {
	s.t.Helper()
	s.until(eventType, func(ctx context.Context) error {
		events, err := s.log.Stream(notification.Topic, order).All(ctx)
		if err != nil || events[len(events)-1].Type != eventType {
			return fmt.Errorf("%d events, error %w", len(events), err)
		}
		for _, e := range events {
			data += string(e.Data)
		}
		return nil
	})
	return data
}

func TestEachShippedOrderGetsOneMail(t *testing.T) {
	withMailShop(t, func(t *testing.T, s *mailShop) {
		stop := s.runPost()
		defer func() { stop() }()
		s.ship("flaky-1")
		s.awaitCalls(1)
		stop()
		s.ship("ada", "flaky-2")
		s.order("poor", "declined", api.Declined)
		// The service skips an event of another type, even one that it could not decode.
		_, err := s.log.Stream(event.OrderEvents, "bob").Append(t.Context(), client.ExpectAny, client.Event{
			ID: "1", Type: "order.paid", Source: event.Source(event.Order), Data: []byte(`"no object"`),
		})
		succeed(t, err)
		stop = s.runPost()
		s.expect(0, "ada", "flaky-1", "flaky-2")
	})
}

func TestFailingMailIsSentOrGivenUpOrErased(t *testing.T) {
	withMailShop(t, func(t *testing.T, s *mailShop) {
		defer s.runPost()()
		s.ship("ada", "bounce-1", "bounce-2", "bounce-3")
		s.stopCore()
		s.expect(3, "ada")

		s.call("post", event.Notification, web.Call{
			Method: http.MethodPost, Path: "/ops/calls/give-up",
			Body: map[string]string{"stream": "bounce-1", "reason": "she has no mailbox"},
		})
		s.awaitEnd("bounce-1", "confirmation.abandoned")
		s.erase("bounce-2")
		if data := s.awaitEnd("bounce-2", "confirmation.abandoned"); !strings.Contains(data, "order_erased") {
			t.Errorf("the stream has %s", data)
		}
		s.setMode(mail.ModeOK)
		s.expect(0, "ada", "bounce-3")
	})
}

// Version 0.8 has sent mails from a queue, with the same keys, and has left no state.
func TestFirstStartSendsOnlyTheMissingMails(t *testing.T) {
	withMailShop(t, func(t *testing.T, s *mailShop) {
		s.ship("ada", "bounce-redriven", "bounce-dead", "waiting")
		s.stopCore()
		stop := s.run("post", shop.Config{Roles: []string{event.Mail}})
		s.setMode(mail.ModeOK)
		for _, order := range []string{"ada", "bounce-redriven"} {
			body := api.Mail{Key: order, To: order}
			s.call("post", event.Mail, web.Call{Method: http.MethodPost, Path: "/v1/mails", Body: body})
		}
		stop()
		time.Sleep(11 * time.Minute) // virtual
		defer s.runPost()()
		s.expect(1, "ada", "bounce-redriven", "waiting")
		s.awaitEnd("bounce-redriven", "confirmation.sent")
	})
}

func TestFailureOfNotificationStopsNoOrder(t *testing.T) {
	withVirtualNode(t, func(t *testing.T, s *mailShop) {
		disk := vfs.NewMem()
		succeed(t, disk.MkdirAll("data", 0o700))
		file, err := disk.Create("data/notification", vfs.WriteCategoryUnspecified) // It is in the directory's place.
		succeed(t, err)
		succeed(t, file.Close())
		defer s.run("shop", shop.Config{FS: disk, Data: "data"})()
		s.ship("ada")
	})
}

// A shop of an earlier release needed two ports fewer, which something else may use.
func TestShopStartsWithoutThePortsForMail(t *testing.T) {
	withVirtualNode(t, func(t *testing.T, s *mailShop) {
		defer s.run("shop", shop.Config{Listen: func(address string) (net.Listener, error) {
			if address == "shop:8096" {
				return nil, net.ErrClosed
			}
			return s.pipes.Host("shop").Listen(address)
		}})()
		s.ship("ada")
		var status gateway.Status
		s.until("a healthy shop", func(context.Context) error {
			if s.call("shop", event.Gateway, web.Call{Path: "/v1/status", Into: &status}); status.Status != "ok" {
				return fmt.Errorf("%+v", status)
			}
			return nil
		})
		if len(status.Services) != len(shop.CoreRoles())-1 {
			t.Errorf("%+v", status)
		}
	})
}

func (s *mailShop) erase(order string) {
	s.t.Helper()
	node := web.NewClient("n:9644", s.dial("test"))
	defer node.Close()
	path := "/v1/topics/" + event.OrderEvents + "/streams/" + order + "?before=end&erase=true"
	_, err := node.Do(s.t.Context(), web.Call{Method: http.MethodDelete, Path: path})
	succeed(s.t, err)
}
