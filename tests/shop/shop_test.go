package shop_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/query"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

const testTimeout = testcluster.Timeout

// A liveShop is a node and services in this process, in memory.
type liveShop struct {
	t      *testing.T
	log    client.Config
	fs     *vfs.MemFS
	base   string
	cancel context.CancelFunc
	done   chan error
	calls  *gateway.Client
}

func startLog(t *testing.T) client.Config {
	t.Helper()
	return testcluster.Embedded(t, 1).ClientConfig()
}

// reserveRoles reserves the ports of all roles and returns the gateway's address.
func reserveRoles(t *testing.T) string {
	t.Helper()
	return testport.Loopback(testport.Reserve(t, len(shop.Roles())))
}

// start starts roles, by default all.
func start(t *testing.T, log client.Config, fs *vfs.MemFS, roles ...string) *liveShop {
	t.Helper()
	s := &liveShop{t: t, log: log, fs: fs, base: reserveRoles(t), done: make(chan error, 1)}
	s.run(roles...)
	s.calls = gateway.NewClient(s.base, nil)
	t.Cleanup(s.stop)
	return s
}

func (s *liveShop) run(roles ...string) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	go func() {
		s.done <- shop.Run(ctx, shop.Config{Client: s.log, Data: "shop", FS: s.fs, Address: s.base, Roles: roles})
	}()
	started := roles
	if len(started) == 0 {
		started = shop.Roles()
	}
	for _, role := range started {
		s.untilReady(role)
	}
}

func (s *liveShop) untilReady(role string) {
	s.t.Helper()
	c := web.NewClient(s.address(role), nil) // one for all calls: each keeps a connection open, and servers limit these
	defer c.Close()
	s.until("ready: "+role, func() bool {
		_, err := c.Do(s.t.Context(), web.Call{Path: "/readyz"})
		return err == nil
	})
}

func (s *liveShop) stop() {
	if s.cancel == nil {
		return
	}
	s.cancel()
	s.cancel = nil
	s.calls.Close()
	if err := <-s.done; err != nil {
		s.t.Error(err)
	}
}

func (s *liveShop) address(role string) string {
	address, err := shop.AddressOf(s.base, role)
	if err != nil {
		s.t.Fatal(err)
	}
	return address
}

// until calls ask until it returns true.
func (s *liveShop) until(what string, ask func() bool) {
	s.t.Helper()
	testcluster.Eventually(s.t, what, func(context.Context) error {
		select {
		case err := <-s.done:
			s.t.Fatalf("%s: the services ended: %v", what, err)
		default:
		}
		if !ask() {
			return errors.New("timed out")
		}
		return nil
	})
}

// persist repeats an idempotent call while the gateway asks its clients to retry. It is safe for
// concurrent use.
func (s *liveShop) persist(call func() error) (err error) {
	_ = testcluster.Poll(s.t.Context(), func(context.Context) error { // The last result is in err.
		err = call()
		if problem, ok := errors.AsType[*web.Problem](err); ok && problem.Status < http.StatusInternalServerError {
			return nil
		}
		return err
	})
	return err
}

// order places orders at once and waits until all are shipped.
func (s *liveShop) order(prefix string, count int) {
	s.t.Helper()
	var wait sync.WaitGroup
	for i := range count {
		wait.Go(func() {
			id := fmt.Sprintf("%s-%d", prefix, i)
			order := gateway.NewOrder{OrderID: id, CustomerID: "c", Lines: []gateway.NewLine{{SKU: "A", Quantity: 1}}}
			var token string
			err := s.persist(func() (err error) {
				_, token, err = s.calls.Submit(s.t.Context(), order, "")
				return err
			})
			var view api.View
			for start := time.Now(); err == nil && !api.IsFinal(view.Status) && time.Since(start) < testTimeout; {
				err = s.persist(func() (err error) {
					view, err = s.calls.Order(s.t.Context(), id, gateway.GetOptions{Token: token, Until: api.Shipped, Wait: api.MaxWait})
					return err
				})
			}
			if err != nil || view.Status != api.Shipped {
				s.t.Errorf("order %s: %s, %v", id, view.Status, err)
			}
		})
	}
	wait.Wait()
}

func TestShop(t *testing.T) {
	log := startLog(t)
	s := start(t, log, vfs.NewMem())
	// A second instance of the deciding services, as after a restart on another machine while the old instance still
	// runs.
	twin := start(t, log, vfs.NewMem(), event.Order, event.Inventory, event.Shipping)
	s.order("first", 40)
	s.checkStreams("first", 40)
	twin.stop()

	for _, role := range shop.Stateful() {
		s.rebuild(role, true)
	}
	s.order("second", 5)
	s.stop()
	s.run() // continues from its checkpoints
	s.calls = gateway.NewClient(s.base, nil)
	s.order("third", 5)
	for _, role := range shop.Stateful() {
		s.rebuild(role, false)
	}
	s.checkAPI()
}

// checkStreams checks that each step of the orders happened once.
func (s *liveShop) checkStreams(prefix string, count int) {
	s.t.Helper()
	log, err := client.New(s.log)
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	for i := range count {
		id := fmt.Sprintf("%s-%d", prefix, i)
		for topic, want := range map[string]int{event.OrderEvents: 4, event.PaymentEvents: 2, event.ShippingEvents: 2} {
			var events []client.Event
			s.until(fmt.Sprintf("%s of %s", topic, id), func() bool {
				events, err = log.Stream(topic, id).All(s.t.Context())
				events = slices.DeleteFunc(events, func(e client.Event) bool { return e.Source == "/stela" })
				return err == nil && len(events) >= want
			})
			seen := map[string]bool{}
			for _, e := range events {
				if seen[e.Type] {
					s.t.Errorf("%s: %s happened twice", id, e.Type)
				}
				seen[e.Type] = true
			}
			if len(events) != want {
				s.t.Errorf("%s: %d events in %s", id, len(events), topic)
			}
		}
	}
}

// rebuild rebuilds a service's state and compares the digests, also after the switch.
func (s *liveShop) rebuild(role string, install bool) {
	s.t.Helper()
	c := framework.NewClient(s.address(role), nil)
	var before framework.DigestReport
	err := s.persist(func() (err error) {
		before, err = c.Digest(s.t.Context(), "")
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	if err := s.persist(func() error { return c.StartRebuild(s.t.Context(), install) }); err != nil {
		s.t.Fatal(err)
	}
	var report framework.RebuildReport
	s.until("rebuild of "+role, func() bool {
		report, err = c.Rebuild(s.t.Context())
		return err == nil && report.State != framework.RebuildRunning
	})
	if _, err := s.fs.Stat("shop/" + role + "/state.next"); install && err == nil {
		s.t.Errorf("%s: reported as switched too early", role)
	}
	want := map[bool]string{true: framework.RebuildSwitched, false: framework.RebuildVerified}[install]
	if report.State != want || report.DigestLive != report.DigestRebuilt || report.Events == 0 {
		s.t.Errorf("rebuild of %s: %+v", role, report)
	}
	s.until("digest of "+role, func() bool {
		after, err := c.Digest(s.t.Context(), before.Cut)
		var moved *web.Problem
		if errors.As(err, &moved) && moved.Status == http.StatusConflict {
			return true // new events arrived in the meantime
		}
		if err == nil && after != before {
			s.t.Errorf("%s: before %+v, after %+v", role, before, after)
		}
		return err == nil
	})
}

// checkAPI checks the rest of the gateway's API.
func (s *liveShop) checkAPI() {
	s.t.Helper()
	c := web.NewClient(s.base, nil)
	defer c.Close()
	get := func(path string, into any) {
		s.t.Helper()
		if err := s.persist(func() error {
			_, err := c.Do(s.t.Context(), web.Call{Path: path, Into: into})
			return err
		}); err != nil {
			s.t.Errorf("%s: %v", path, err)
		}
	}
	ids := map[string]bool{}
	for cursor, pages := "", 0; ; pages++ {
		var page query.Page
		get("/v1/orders?limit=20&status=SHIPPED&customerId=c&cursor="+cursor, &page)
		for _, o := range page.Orders {
			if ids[o.OrderID] || o.Status != api.Shipped {
				s.t.Errorf("order %s is listed twice, or is %s", o.OrderID, o.Status)
			}
			ids[o.OrderID] = true
		}
		if cursor = page.Next; cursor == "" || pages > 10 {
			break
		}
	}
	if len(ids) != 50 {
		s.t.Errorf("%d orders are listed", len(ids))
	}
	var stock api.StockView
	get("/v1/stock/A", &stock)
	if stock.Available+stock.Reserved+stock.Committed != 100_000 || stock.Committed+stock.Reserved != 50 {
		s.t.Errorf("stock %+v", stock)
	}
	for path, status := range map[string]int{
		"/v1/orders/nobody": 404, "/v1/orders/nobody/events": 404, "/v1/stock/NOTHING": 404, "/v1/orders?status=LOST": 400, "/v1/orders?limit=0": 400,
		"/v1/orders?cursor=x": 400, "/v1/orders/first-0?until=LOST": 400, "/v1/orders/first-0?wait=99": 400, "/v1/orders/first-0?at=noon": 400,
		"/v1/orders/first-0?version=99": 404, "/v1/orders/first-0?at=2001-01-01T00:00:00Z": 404, "/nothing": 404,
	} {
		var response web.Response
		err := s.persist(func() (err error) {
			response, err = c.Do(s.t.Context(), web.Call{Path: path})
			return err
		})
		if response.Status != status {
			s.t.Errorf("%s: status %d, %v", path, response.Status, err)
		}
	}
	if response, _ := c.Do(s.t.Context(), web.Call{Path: "/v1/orders/first-0", Headers: map[string]string{"Consistency-Token": "nonsense"}}); response.Status != 400 {
		s.t.Errorf("token of another customer: %d", response.Status)
	}
	far := api.FormatToken(api.Token{Topic: event.OrderCommands, Offset: 1 << 40})
	if response, _ := c.Do(s.t.Context(), web.Call{Path: "/v1/orders/first-0?wait=0", Headers: map[string]string{"Consistency-Token": far}}); response.Status != 503 || response.Headers["Retry-After"] == "" {
		s.t.Errorf("a token of the future: %d", response.Status)
	}
	s.checkOperations()
	s.checkSubmissions(c)
}

// checkOperations checks that the status includes every role.
func (s *liveShop) checkOperations() {
	s.t.Helper()
	for _, role := range shop.Roles() {
		s.until("a status of "+role, func() bool {
			status, err := s.calls.Status(s.t.Context())
			return err == nil && (role == event.Gateway || slices.ContainsFunc(status.Services, func(reported framework.Status) bool {
				return reported.Service == role && reported.State == "ready"
			}))
		})
		c := web.NewClient(s.address(role), nil)
		for _, want := range []string{`stela_service_ready{service="` + role + `"} 1`, `stela_service_http_answers_total{service="` + role + `",class="2xx"} `} {
			s.until("metrics of "+role+" with "+want, func() bool {
				response, err := c.Do(s.t.Context(), web.Call{Path: "/metrics"})
				return err == nil && strings.Contains(string(response.Body), want)
			})
		}
		c.Close()
	}
}

// checkSubmissions sends invalid requests and one that waits.
func (s *liveShop) checkSubmissions(c *web.Client) {
	s.t.Helper()
	submit := func(body, prefer string) web.Response {
		call := web.Call{Method: http.MethodPost, Path: "/v1/orders", Body: []byte(body), Headers: map[string]string{"Idempotency-Key": "k"}}
		if prefer != "" {
			call.Headers["Prefer"] = prefer
		}
		response, _ := c.Do(s.t.Context(), call)
		return response
	}
	line := `"lines":[{"sku":"A","quantity":1}]`
	for body, want := range map[string]string{
		`{`:                  "body",
		`[]`:                 "body",
		`{` + line + `}`:     "customerId",
		`{"customerId":"c"}`: "lines",
		`{"customerId":"c",` + line + `,"orderId":"a b"}`:                                                "orderId",
		`{"customerId":"c",` + line + `,"currency":"euro"}`:                                              "currency",
		`{"customerId":"c",` + line + `,"shipTo":"home"}`:                                                "shipTo",
		`{"customerId":"c",` + line + `,"ship_to":{}}`:                                                   "shipTo",
		`{"customerId":"c",` + line + `,"shipping_address":{}}`:                                          "shipTo",
		`{"customerId":"c",` + line + `,"shipTo":{"zip":1,"zip":2}}`:                                     "twice",
		`{"customerId":"c","lines":[{"sku":"A","quantity":1,"unit_price":{}}]}`:                          "unitPrice",
		`{"customerId":"c","lines":[{"sku":"A","quantity":1.5}]}`:                                        "body",
		`{"customerId":"c","lines":[{"sku":"A","quantity":0}]}`:                                          "quantity",
		`{"customerId":"c","lines":[{"sku":"","quantity":1}]}`:                                           "sku",
		`{"customerId":"c","lines":[{"sku":"A","quantity":1,"unitPrice":{"minor":1,"currency":"USD"}}]}`: "unitPrice",
		`{"customerId":"` + strings.Repeat("c", 200) + `",` + line + `}`:                                 "customerId",
	} {
		if response := submit(body, ""); response.Status != 400 || !strings.Contains(string(response.Body), want) {
			s.t.Errorf("%.60s: status %d, %s", body, response.Status, response.Body)
		}
	}
	var response web.Response
	s.until("an order that was waited for", func() bool { // one whose wait timed out was accepted, and may be sent again
		response = submit(`{"customerId":"waits","note":"gift","billTo":{},`+line+`}`, "wait=20")
		return response.Status != 202 && response.Status < 500
	})
	var view api.View
	if err := json.Unmarshal(response.Body, &view); err != nil || response.Status != 201 || view.Status != api.Shipped || response.Headers["Location"] != "/v1/orders/"+view.OrderID {
		s.t.Errorf("status %d, %v, %s", response.Status, err, response.Body)
	}
	if response := submit(`{"customerId":"c",`+line+`}`, "wait=soon"); response.Status != 400 {
		s.t.Errorf("wait=soon: %d", response.Status)
	}
}

// A service does not run on a state that belongs to another log, and says so.
func TestStateOfAnotherLog(t *testing.T) {
	fs := vfs.NewMem()
	s := start(t, startLog(t), fs, event.Shipping)
	s.stop()
	database, err := state.Open(state.Config{FS: fs, Dir: "shop/" + event.Shipping})
	if err != nil {
		t.Fatal(err)
	}
	tx := database.Begin()
	tx.SetFolded(event.ShippingEvents, 2, 17)
	if err := errors.Join(tx.Commit(), database.Close()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	err = shop.Run(ctx, shop.Config{Client: s.log, Data: "shop", FS: fs, Address: s.base, Roles: []string{event.Shipping}})
	if err == nil || !strings.Contains(err.Error(), "belongs to another cluster") {
		t.Errorf("got %v", err)
	}
}
