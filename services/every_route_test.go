package services_test

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/routetest"
	"github.com/stela-db/stela/services"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/web"
)

func TestBodiesOfEveryRoute(t *testing.T) {
	s := startSecuredShop(t)
	s.addUser("admin")
	s.addUser("nobody")
	for _, role := range []string{event.Gateway, event.PSP, event.Mail} {
		checked := s.checkBodies(role)
		routes, err := services.RoutesOf(role)
		if err != nil {
			t.Fatal(err)
		}
		for _, route := range routes {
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
		"POST /v1/charges":             `{"key":"k","amountMinor":1,"currency":"EUR"}`,
		"POST /v1/voids":               `{"key":"k"}`,
		"POST /v1/mails":               `{"key":"k","to":"ada"}`,
		"PUT /v1/mode":                 `{"mode":"ok"}`,
	}
	variables := strings.NewReplacer("{id}", "x", "{sku}", "book", "{name}", event.Order, "{file}", "x")
	routetest.Check(t, &routetest.Server{
		Spec: owner + "/openapi.yaml", MaxBodyBytes: 1 << 20, MaxAllocated: 48 << 20,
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
			address, err := services.AddressOf(s.base, role)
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
