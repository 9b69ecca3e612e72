package shop_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// A securedShop is a node that requires a login, and services that log in as the user shop.
type securedShop struct {
	t     *testing.T
	base  string
	tls   *tls.Config // without a certificate of the client's own
	kafka *kgo.Client // of the administrator
	admin *kadm.Client
	log   client.Config // of the services
}

func startSecuredShop(t *testing.T) *securedShop {
	t.Helper()
	folder := t.TempDir()
	if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"127.0.0.1"}}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	cluster := testcluster.Embedded(t, 1, func(c *server.Config) {
		c.Certs, c.ClientCerts, c.Auth = folder, server.ClientCertsRequested, server.AuthRequired
	})
	certificates, err := client.ReadCertificates(folder)
	if err != nil {
		t.Fatal(err)
	}
	cluster.Security = client.Security{TLS: certificates}
	log := cluster.ClientConfig()
	options, err := log.KafkaOptions()
	if err != nil {
		t.Fatal(err)
	}
	kafka, err := kgo.NewClient(options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(kafka.Close)
	s := &securedShop{t: t, base: reserveRoles(t), tls: certificates.Clone(), kafka: kafka, admin: kadm.NewClient(kafka)}
	s.tls.GetClientCertificate = nil

	// What docs/reference/permissions.md allows the user of the services.
	s.addUser("shop")
	for _, prefix := range []string{"order-", "payment-", "inventory-", "shipping-"} {
		s.allow(kadm.NewACLs().Topics(prefix).Allow("User:shop").AllowHosts().Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternPrefixed))
	}
	s.allow(kadm.NewACLs().Clusters().Allow("User:shop").AllowHosts().Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral))
	log.Security = s.as("shop")
	s.log = log
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- shop.Run(ctx, shop.Config{Client: log, Certs: folder, Data: "shop", FS: vfs.NewMem(), Address: s.base})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	for _, role := range shop.Roles() {
		s.until("ready: "+role, func() error { return s.call(role, s.as(""), web.Call{Path: "/readyz"}) })
	}
	return s
}

// as returns how a user connects, "" for nobody.
func (s *securedShop) as(user string) client.Security {
	return client.Security{TLS: s.tls, User: user, Password: "password of " + user}
}

func (s *securedShop) addUser(name string) {
	s.t.Helper()
	results, err := s.admin.AlterUserSCRAMs(s.t.Context(), nil, []kadm.UpsertSCRAM{
		{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "password of " + name},
	})
	if err == nil {
		err = results.Error()
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *securedShop) allow(b *kadm.ACLBuilder) {
	s.t.Helper()
	results, err := s.admin.CreateACLs(s.t.Context(), b)
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// call makes a call to a role on a connection of its own.
func (s *securedShop) call(role string, as client.Security, call web.Call) error {
	s.t.Helper()
	address, err := shop.AddressOf(s.base, role)
	if err != nil {
		s.t.Fatal(err)
	}
	c := web.NewClient(address, nil, as)
	defer c.Close()
	_, err = c.Do(s.t.Context(), call)
	return err
}

func (s *securedShop) until(what string, ask func() error) {
	s.t.Helper()
	testcluster.Eventually(s.t, what, func(context.Context) error { return ask() })
}

// refusal returns 401 or 403 if a call was refused with that, 0 if it reached the service.
func refusal(err error) int {
	if problem, ok := errors.AsType[*web.Problem](err); ok && (problem.Status == http.StatusUnauthorized || problem.Status == http.StatusForbidden) {
		return problem.Status
	}
	if _, ok := errors.AsType[*web.Problem](err); err != nil && !ok {
		return -1 // no response
	}
	return 0
}

// routeNeeds says what each route needs: an operation, and the topics that it must be allowed for; without one, the cluster.
var routeNeeds = map[string]string{
	"GET /healthz": "nothing", "GET /readyz": "nothing", "GET /openapi.yaml": "login", "GET /metrics": "describe",
	"GET /ops/status": "describe", "GET /ops/aside": "describe", "GET /ops/parked": "describe", "GET /ops/state/digest": "describe",
	"GET /ops/rebuild": "describe", "GET /v1/status": "describe", "GET /": "login", "GET /assets/{file}": "login",
	"GET /v1/services/{name}/rebuild": "describe", "POST /v1/services/{name}/rebuild": "alter",
	"GET /ops/calls": "describe", "GET /ops/timers": "describe",
	"POST /ops/calls/retry": "alter", "POST /ops/calls/give-up": "alter", "POST /ops/timers/cancel": "alter", "POST /ops/timers/move": "alter",
	"POST /ops/parked/replay": "alter", "POST /ops/parked/drop": "alter", "POST /ops/rebuild": "alter", "PUT /v1/mode": "alter",
	"POST /v1/orders": "write order-commands", "GET /v1/orders": "read order-events", "GET /v1/orders/{id}": "read order-events",
	"GET /v1/orders/{id}/positions": "read order-events",
	"GET /v1/orders/{id}/events":    "read order-commands order-events payment-events inventory-events shipping-events",
	"GET /v1/stock":                 "read inventory-events", "GET /v1/stock/{sku}": "read inventory-events",
	"POST /v1/stock/{sku}/adjust":  "write inventory-events",
	"POST /v1/orders/{id}/cancel":  "write order-commands",
	"POST /v1/stock/{sku}/receive": "write inventory-events",
	"POST /v1/charges":             "write payment-events", "POST /v1/voids": "write payment-events", "GET /v1/ledger": "read payment-events",
	"POST /v1/mails": "write order-mails", "GET /v1/mails": "read order-mails",
}

// acl is about one need: all of its topics, or the cluster.
func acl(need string) *kadm.ACLBuilder {
	words := strings.Fields(need)
	operation := map[string]kadm.ACLOperation{"describe": kadm.OpDescribe, "alter": kadm.OpAlter, "read": kadm.OpRead, "write": kadm.OpWrite}[words[0]]
	b := kadm.NewACLs().Operations(operation).ResourcePatternType(kadm.ACLPatternLiteral)
	if len(words) == 1 {
		return b.Clusters()
	}
	return b.Topics(words[1:]...)
}

// TestAccessToEveryRoute tries each route of each role without credentials, with wrong ones, as a user who may do all but this, as one
// who may do only this, and after that was revoked. A new route needs a line in routeNeeds.
func TestAccessToEveryRoute(t *testing.T) {
	s := startSecuredShop(t)
	needs := map[string]bool{}
	type route struct{ role, method, path, need string }
	var routes []route
	for _, role := range shop.Roles() {
		for _, name := range routesOf(t, role) {
			need, known := routeNeeds[name]
			if !known {
				t.Errorf("%s: %s: routeNeeds does not say who may have it", role, name)
				continue
			}
			needs[need] = true
			method, path, _ := strings.Cut(name, " ")
			routes = append(routes, route{role, method, path, need})
		}
	}
	for need := range needs {
		if need == "nothing" || need == "login" {
			continue
		}
		s.addUser("only " + need)
		s.allow(acl(need).Allow("User:only " + need).AllowHosts())
		s.addUser("all but " + need)
		s.allow(kadm.NewACLs().Topics("*").Clusters().Allow("User:all but " + need).AllowHosts().Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral))
		s.allow(acl(need).Deny("User:all but " + need).DenyHosts())
	}
	s.addUser("somebody")
	try := func(r route, as client.Security, wanted int) error {
		path := strings.NewReplacer("{id}", "x", "{sku}", "x", "{name}", "x", "{file}", "x").Replace(r.path)
		call := web.Call{Method: r.method, Path: path}
		if r.method != http.MethodGet {
			call.Body = []byte("not json")
		}
		if err := s.call(r.role, as, call); refusal(err) != wanted {
			return fmt.Errorf("%s: %s %s as %q: %w, wanted %d", r.role, r.method, r.path, as.User, err, wanted)
		}
		return nil
	}
	check := func(r route, as client.Security, wanted int) {
		t.Helper()
		if err := try(r, as, wanted); err != nil {
			t.Error(err)
		}
	}
	wrong := s.as("somebody")
	wrong.Password = "guess"
	for _, r := range routes {
		if r.need == "nothing" {
			check(r, s.as(""), 0)
			check(r, wrong, 0)
			continue
		}
		check(r, s.as(""), http.StatusUnauthorized)
		check(r, wrong, http.StatusUnauthorized)
		if r.need == "login" {
			check(r, s.as("somebody"), 0)
			continue
		}
		check(r, s.as("somebody"), http.StatusForbidden)
		if !regexp.MustCompile(`^/ops/(parked|calls|timers)/`).MatchString(r.path) { // This user has Alter on the service's topic, which is enough there.
			check(r, s.as("all but "+r.need), http.StatusForbidden)
		}
		if (r.path == "/ops/calls" || r.path == "/ops/timers") && r.role != event.Query { // They also need Read on the service's topic.
			check(r, s.as("only "+r.need), http.StatusForbidden)
			continue
		}
		check(r, s.as("only "+r.need), 0)
	}
	for need := range needs {
		if need == "nothing" || need == "login" {
			continue
		}
		if _, err := s.admin.DeleteACLs(t.Context(), acl(need).Allow("User:only "+need).AllowHosts()); err != nil {
			t.Fatal(err)
		}
	}
	for _, r := range routes {
		if r.need != "nothing" && r.need != "login" {
			s.until("revoked", func() error { return try(r, s.as("only "+r.need), http.StatusForbidden) })
		}
	}
}

// The services work together as their own user, and serve a customer who may order.
func TestSecuredShop(t *testing.T) {
	s := startSecuredShop(t)
	s.addUser("ada")
	calls := gateway.NewClient(s.base, nil, s.as("ada"))
	defer calls.Close()
	order := gateway.NewOrder{OrderID: "1", CustomerID: "ada", Lines: []gateway.NewLine{{SKU: "A", Quantity: 1}}}
	if _, _, err := calls.Submit(t.Context(), order, ""); refusal(err) != http.StatusForbidden || !strings.Contains(err.Error(), "User:ada may not Write") {
		t.Fatalf("without permission: %v", err)
	}
	s.allow(acl("write order-commands").Allow("User:ada").AllowHosts())
	s.allow(acl("read order-events").Allow("User:ada").AllowHosts())
	s.until("order", func() error {
		_, _, err := calls.Submit(t.Context(), order, "")
		return err
	})
	s.until("shipped", func() error {
		view, err := calls.Order(t.Context(), "1", gateway.GetOptions{Until: api.Shipped, Wait: time.Second})
		if err == nil && view.Status != api.Shipped {
			err = errors.New(view.Status)
		}
		return err
	})
	if err := s.call(event.Gateway, s.as("shop"), web.Call{Path: "/v1/status"}); err != nil {
		t.Errorf("status: %v", err)
	}
}

func TestCancelTellsOnlyReadersWhyAnOrderFailed(t *testing.T) {
	s := startSecuredShop(t)
	s.addUser("writer")
	s.allow(acl("write order-commands").Allow("User:writer").AllowHosts())
	calls := gateway.NewClient(s.base, nil, s.as("shop"))
	defer calls.Close()
	order := gateway.NewOrder{OrderID: "1", CustomerID: "ada", PaymentMethod: "declined", Lines: []gateway.NewLine{{SKU: "A", Quantity: 1}}}
	_, token, err := calls.Submit(t.Context(), order, "")
	if err == nil {
		_, err = calls.Order(t.Context(), "1", gateway.GetOptions{Token: token, Until: api.Declined, Wait: api.MaxWait})
	}
	if err != nil {
		t.Fatal(err)
	}
	for user, told := range map[string]bool{"shop": true, "writer": false} {
		err := s.call(event.Gateway, s.as(user), web.Call{Method: http.MethodPost, Path: "/v1/orders/1/cancel", Body: gateway.CancelRequest{}})
		if p, ok := errors.AsType[*web.Problem](err); !ok || p.Status != http.StatusConflict || strings.Contains(strings.ToLower(p.Detail), "declined") != told {
			t.Errorf("%s: %v", user, err)
		}
	}
}

func TestScaleWithoutPermissions(t *testing.T) {
	s := startSecuredShop(t)
	worksAlone := func(advice string) {
		s.until(advice, func() error {
			var status framework.Status
			err := s.call(event.Payment, s.as("shop"), web.Call{Path: "/ops/status", Into: &status})
			if err == nil && (status.State != "ready" || status.OwnedPartitions != 6 || !strings.Contains(status.Detail, advice)) {
				err = fmt.Errorf("%+v", status)
			}
			return err
		})
	}
	worksAlone("Read on group payment.payment-events")
	s.until("the idle service has nothing more to write", func() error {
		ends, err := s.admin.ListEndOffsets(t.Context(), "payment-checkpoints")
		if end := ends["payment-checkpoints"][0].Offset; err == nil && end < 6 {
			err = fmt.Errorf("%d checkpoints", end)
		}
		return err
	})
	s.allow(kadm.NewACLs().Topics("payment-checkpoints").Deny("User:shop").DenyHosts().Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral))
	worksAlone("Write on topic payment-checkpoints")
}
