package shop_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/event"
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
	queue    *client.Queue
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
		s.queue = s.log.Queue(notification.Queue)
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

// until waits long enough for a message to reach the delivery limit.
func (s *mailShop) until(what string, check func(context.Context) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Minute)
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

func (s *mailShop) awaitQueue(what string, reached func(client.QueueStatus) bool) {
	s.t.Helper()
	s.until(what, func(ctx context.Context) error {
		if status, err := s.queue.Describe(ctx); err != nil || !reached(status) {
			return fmt.Errorf("%+v, error %w", status.QueueCounts, err)
		}
		return nil
	})
}

// expect waits until the queue is empty, and checks its dead letters and the orders with a mail.
func (s *mailShop) expect(deadLetters int64, orders ...string) {
	s.t.Helper()
	s.awaitQueue("an empty queue", func(q client.QueueStatus) bool { return q.Backlog == 0 && q.DeadLetters == deadLetters })
	var mails []api.SentMail
	s.call("post", event.Mail, web.Call{Path: "/v1/mails", Into: &mails})
	var got []string
	for _, m := range mails {
		got = append(got, m.Key)
	}
	if slices.Sort(got); !slices.Equal(got, orders) {
		s.t.Fatalf("mails for %v, want %v", got, orders)
	}
}

func (s *mailShop) redrive() {
	s.t.Helper()
	if result, err := s.queue.Redrive(s.t.Context(), 10); err != nil || result != (client.Redriven{Returned: 1}) {
		s.t.Fatalf("redrive: %+v, %v", result, err)
	}
}

func TestEachShippedOrderGetsOneMail(t *testing.T) {
	withMailShop(t, func(t *testing.T, s *mailShop) {
		stop := s.runPost()
		defer func() { stop() }()
		s.ship("flaky-1")
		// The second attempt has sent the mail and failed, and the restart makes the server forget it.
		s.awaitQueue("two failures", func(q client.QueueStatus) bool { return q.Retried >= 2 })
		stop()
		s.ship("ada", "flaky-2")
		s.order("poor", "declined", api.Declined)
		stop = s.runPost()
		defer s.run("twin", shop.Config{Roles: []string{event.Notification, event.Mail}})()
		s.expect(0, "ada", "flaky-1", "flaky-2")

		succeed(t, s.queue.Reset(t.Context(), event.OrderEvents, "earliest"))
		s.expect(0, "ada", "flaky-1", "flaky-2")
	})
}

func TestRejectedMailIsRedriven(t *testing.T) {
	withMailShop(t, func(t *testing.T, s *mailShop) {
		defer s.runPost()()
		s.ship("ada", "bounce")
		s.expect(1, "ada")
		s.awaitQueue("no retry", func(q client.QueueStatus) bool { return q.Retried == 0 })

		inspector := s.log.Queue("inspector")
		_, err := inspector.Declare(t.Context(), client.QueueConfig{Topics: []string{notification.DeadLetters}})
		succeed(t, err)
		letters, err := inspector.Receive(t.Context(), notification.DeadLetters, 10, time.Second)
		if err != nil || len(letters) != 1 || letters[0].Key != nil || letters[0].Value != nil || strings.Contains(fmt.Sprintf("%s", letters[0].Headers), "bounce") {
			t.Fatalf("want one dead letter without a copy, got %+v, %v", letters, err)
		}

		s.setMode(mail.ModeOK)
		s.redrive()
		s.expect(0, "ada", "bounce")
	})
}

func TestMailReachesTheDeliveryLimit(t *testing.T) {
	withMailShop(t, func(t *testing.T, s *mailShop) {
		defer s.runPost()()
		s.setMode(mail.ModeDown)
		s.ship("ada")
		s.stopCore()
		time.Sleep(8 * time.Minute) // virtual; cheaper than polling through the back-off
		s.expect(1)
		s.awaitQueue("nine retries", func(q client.QueueStatus) bool { return q.Retried == 9 })
		s.setMode(mail.ModeOK)
		s.redrive()
		s.expect(0, "ada")
	})
}

func TestOldOrdersGetNoMail(t *testing.T) {
	withMailShop(t, func(_ *testing.T, s *mailShop) {
		s.ship("old")
		s.stopCore()
		time.Sleep(11 * time.Minute) // virtual
		s.runCore()
		s.ship("recent")
		defer s.runPost()()
		s.expect(0, "recent")
	})
}

func TestNotificationWaitsAndSaysSoOnce(t *testing.T) {
	for reason, rejection := range map[string]*web.Problem{
		"rejects the queue": {Status: http.StatusBadRequest, Type: "urn:stela:problem:bad-request"},
		"stela acl allow":   {Status: http.StatusForbidden, Type: "urn:stela:problem:not-authorized"},
	} {
		t.Run(reason, func(t *testing.T) {
			withVirtualNode(t, func(t *testing.T, s *mailShop) {
				attempts, node := new(atomic.Int64), web.NewServer("node", nil)
				node.Handle(http.MethodPut, "/v1/queues/{name}", func(*web.Request) error {
					attempts.Add(1)
					return rejection
				})
				go func() { _ = node.Run(t.Context(), "other:9644", s.pipes.Host("other").Listen) }()
				var logged bytes.Buffer
				stop := s.run("post", shop.Config{
					Roles: []string{event.Notification}, Client: client.Config{HTTP: []string{"other:9644"}},
					Logger: slog.New(slog.NewTextHandler(&logged, nil)),
				})
				s.until("five attempts", func(context.Context) error {
					if attempts.Load() < 5 {
						return fmt.Errorf("%d so far", attempts.Load())
					}
					return nil
				})
				var status struct{ State, Detail string }
				s.call("post", event.Notification, web.Call{Path: "/ops/status", Into: &status})
				stop()
				if status.State != "waiting" || !strings.Contains(status.Detail, reason) || strings.Count(logged.String(), reason) != 1 {
					t.Errorf("status %+v, log:\n%s", status, &logged)
				}
			})
		})
	}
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

func TestDeletedDeadLetterTopicIsReportedAndCreatedAgain(t *testing.T) {
	withMailShop(t, func(t *testing.T, s *mailShop) {
		stop := s.runPost()
		s.ship("ada")
		s.expect(0, "ada")
		node := web.NewClient("n:9644", s.dial("test"))
		defer node.Close()
		_, err := node.Do(t.Context(), web.Call{Method: http.MethodDelete, Path: "/v1/topics/" + notification.DeadLetters})
		succeed(t, err)
		s.ship("bounce")
		s.awaitDetail(notification.DeadLetters)
		stop()
		defer s.runPost()()
		s.expect(1, "ada")
	})
}

func TestStatusNamesAFailingMailServer(t *testing.T) {
	withMailShop(t, func(_ *testing.T, s *mailShop) {
		defer s.runPost()()
		s.setMode(mail.ModeDown)
		s.ship("ada")
		s.awaitDetail("its last mail failed")
	})
}

func (s *mailShop) awaitDetail(text string) {
	s.t.Helper()
	s.until("a status with "+text, func(context.Context) error {
		var status struct{ Detail string }
		if s.call("post", event.Notification, web.Call{Path: "/ops/status", Into: &status}); !strings.Contains(status.Detail, text) {
			return fmt.Errorf("the detail is %q", status.Detail)
		}
		return nil
	})
}

func TestUnreadableEventOfAnotherTypeIsNoDeadLetter(t *testing.T) {
	withMailShop(t, func(t *testing.T, s *mailShop) {
		s.ship("ada")
		s.stopCore()
		_, err := s.log.Stream(event.OrderEvents, "bob").Append(t.Context(), client.ExpectAny,
			client.Event{ID: "1", Type: "order.paid", Source: event.Source(event.Order), Time: time.Now(), Data: []byte(`"no object"`)})
		succeed(t, err)
		defer s.runPost()()
		s.expect(0, "ada")
	})
}
