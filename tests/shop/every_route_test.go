package shop_test

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/routetest"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/inventory"
	"github.com/stela-db/stela/services/shop/mail"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/services/shop/query"
	"github.com/stela-db/stela/services/web"
)

// routesOf returns the routes of a role.
func routesOf(t *testing.T, role string) []string {
	t.Helper()
	switch role {
	case event.Gateway:
		config := gateway.Config{Topics: shop.Topics()}
		for _, other := range shop.Roles()[1:] {
			config.Services = append(config.Services, gateway.Service{Name: other, Address: other + ":80"})
		}
		g, err := gateway.New(config)
		succeed(t, err)
		return g.Routes()
	case psp.Name:
		return psp.New(psp.Config{}).Routes()
	case event.Mail:
		return mail.New(mail.Config{}).Routes()
	}
	definition, err := shop.Config{}.Definition(role)
	succeed(t, err)
	service := framework.New(definition, framework.Config{Topics: shop.Topics()})
	switch role {
	case event.Inventory:
		inventory.New(inventory.DefaultRules()).Serve(service)
	case event.Query:
		query.Serve(service, time.Now)
	}
	return service.Routes()
}

func TestBodiesOfEveryRoute(t *testing.T) {
	s := startSecuredShop(t)
	s.addUser("admin")
	s.addUser("nobody")
	for _, role := range []string{event.Gateway, event.PSP, event.Mail} {
		checked := s.checkBodies(role)
		for _, route := range routesOf(t, role) {
			if strings.Contains(route, " /v1/") && !checked[route] {
				t.Errorf("%s/openapi.yaml lacks %s", role, route)
			}
		}
	}
}

// checkBodies checks the routes in the OpenAPI file of a role, and returns them.
func (s *securedShop) checkBodies(owner string) map[string]bool {
	t, checked := s.t, map[string]bool{}
	bodies := map[string]string{
		"POST /v1/orders":              `{"customerId":"ada","lines":[{"sku":"book","quantity":1}]}`,
		"POST /v1/stock/{sku}/receive": `{"quantity":1}`,
		"POST /v1/stock/{sku}/adjust":  `{"delta":1,"reason":"found"}`,
		"POST /ops/parked/drop":        `{"key":"k"}`,
		"POST /ops/calls/retry":        `{"key":"k","reason":"r"}`,
		"POST /ops/calls/give-up":      `{"key":"k","reason":"r"}`,
		"POST /ops/timers/cancel":      `{"key":"k","reason":"r"}`,
		"POST /ops/timers/move":        `{"key":"k","reason":"r","to":"2030-01-01T00:00:00Z"}`,
		"POST /v1/charges":             `{"key":"k","amountMinor":1,"currency":"EUR"}`,
		"POST /v1/voids":               `{"key":"k"}`,
		"POST /v1/mails":               `{"key":"k","to":"ada"}`,
		"PUT /v1/mode":                 `{"mode":"ok"}`,
	}
	variables := strings.NewReplacer("{id}", "x", "{sku}", "book", "{name}", event.Order, "{file}", "x")
	routetest.Check(t, &routetest.Server{
		Spec: "../../services/shop/" + owner + "/openapi.yaml", MaxBodyBytes: 1 << 20, MaxAllocated: 48 << 20,
		Allowed: "admin:password of admin", Denied: []string{"nobody:password of nobody"},
		Example: func(route string) (string, string) {
			checked[route] = true
			_, path, _ := strings.Cut(route, " ")
			return variables.Replace(path), bodies[route]
		},
		Dial: func(route string) (*tls.Conn, error) {
			role := owner
			if strings.Contains(route, " /ops/") {
				role = event.Order
			}
			address, err := shop.AddressOf(s.base, role)
			if err != nil {
				return nil, err
			}
			return tls.Dial("tcp", address, s.tls)
		},
		State: func() string {
			ends, err := s.admin.ListEndOffsets(t.Context(), "order-commands", "order-events")
			if err = cmp.Or(err, ends.Error()); err != nil {
				t.Fatal(err)
			}
			var ledger, mails json.RawMessage
			err = cmp.Or(
				s.call(event.PSP, s.as("admin"), web.Call{Path: "/v1/ledger", Into: &ledger}),
				s.call(event.Mail, s.as("admin"), web.Call{Path: "/v1/mails", Into: &mails}))
			if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprintf("%v %s %s", ends, ledger, mails)
		},
	})
	return checked
}
