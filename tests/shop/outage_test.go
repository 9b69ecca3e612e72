package shop_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// A virtualShop runs roles on a cluster in virtual time.
type virtualShop struct {
	*testcluster.Virtual
	t     *testing.T
	front *web.Client
}

func withVirtualShop(t *testing.T, nodes int, test func(*testing.T, *virtualShop)) {
	bubble.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(5 * time.Minute) }) // fasthttp's client has goroutines that outlive Close.
		s := &virtualShop{Virtual: testcluster.NewVirtual(t, nodes), t: t}
		s.front = web.NewClient("shop:8088", s.ClientConfig().Dial)
		defer s.front.Close()
		test(t, s)
	})
}

// run starts roles as one process with empty databases.
func (s *virtualShop) run(log client.Config, roles ...string) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		config := shop.Config{Client: log, FS: vfs.NewMem(), Address: "shop:8088", Listen: s.Pipes.Host("shop").Listen, Roles: roles}
		if err := shop.Run(ctx, config); err != nil {
			s.t.Error(err)
		}
	})
	time.Sleep(2 * time.Second)
	return func() { cancel(); running.Wait() }
}

// submit places an order and returns what its customer learns within a time.
func (s *virtualShop) submit(key string, patience time.Duration) string {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	_, err := s.front.Do(ctx, web.Call{
		Method: http.MethodPost, Path: "/v1/orders", Headers: map[string]string{"Idempotency-Key": key},
		Body: gateway.NewOrder{CustomerID: "c", Lines: []gateway.NewLine{{SKU: "A", Quantity: 1}}},
	})
	return learned(err)
}

func learned(err error) string {
	if problem, ok := errors.AsType[*web.Problem](err); ok {
		return fmt.Sprint(problem.Status, " ", strings.TrimPrefix(problem.Type, "urn:stela:problem:"))
	}
	if err != nil {
		return "nothing"
	}
	return "accepted"
}

// commands returns how many commands the log has for an order.
func (s *virtualShop) commands(key string) int {
	log, err := client.New(s.ClientConfig())
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	events, err := log.Stream(event.OrderCommands, event.OrderID("c", key)).All(s.t.Context())
	if err != nil && !errors.Is(err, client.ErrStreamNotFound) {
		s.t.Fatal(err)
	}
	return len(events)
}

func TestOrdersWithoutAQuorum(t *testing.T) {
	withVirtualShop(t, 3, func(t *testing.T, s *virtualShop) {
		defer s.run(s.ClientConfig(), event.Gateway)()
		expect := func(key, want string) {
			t.Helper()
			if got := s.submit(key, time.Minute); got != want {
				t.Errorf("order %q: the customer learned %q, want %q", key, got, want)
			}
		}
		expect("before", "accepted")
		s.Isolate(1)
		s.Isolate(2)
		expect("reaches a leader", "503 outcome-unknown")
		_, err := s.front.Do(t.Context(), web.Call{Method: http.MethodPost, Path: "/v1/orders/" + event.OrderID("c", "before") + "/cancel"})
		if got := learned(err); got != "503 not-stored" {
			t.Errorf("cancellation: the customer learned %q", got)
		}
		expect("finds no leader", "503 not-stored")
		if got := s.submit("after the loss is known", 500*time.Millisecond); got != "503 not-stored" {
			t.Errorf("the gateway knows of the loss, but its customer learned %q", got)
		}
		time.Sleep(5 * time.Second) // Orders wait for an election again.

		// Impatient customers keep coming while the cluster recovers.
		var customers sync.WaitGroup
		var responses [30]string
		for i := range responses {
			if i == 10 {
				s.Pipes.UnblockAll()
			}
			customers.Go(func() { responses[i] = s.submit(fmt.Sprint(i), 333*time.Millisecond) })
			time.Sleep(200 * time.Millisecond)
		}
		customers.Wait()
		s.AwaitReady()
		for i, response := range responses {
			if stored := s.commands(fmt.Sprint(i)) > 0; stored != (response == "accepted") {
				t.Errorf("order %d: the customer learned %q, stored: %v", i, response, stored)
			}
		}
		if s.commands("finds no leader") != 0 || s.commands("before") != 1 {
			t.Error("a request was stored after the gateway had given up on it")
		}
		for _, key := range []string{"reaches a leader", "finds no leader"} {
			if expect(key, "accepted"); s.commands(key) != 1 {
				t.Errorf("order %q is not stored once after its retry", key)
			}
		}
	})
}
