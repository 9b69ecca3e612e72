package services_test

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/routetest"
	"github.com/stela-db/stela/services"
	"github.com/stela-db/stela/services/event"
)

func TestBodiesOfEveryRoute(t *testing.T) {
	s := startSecuredShop(t)
	s.addUser("admin")
	s.addUser("nobody")
	bodies := map[string]string{
		"POST /v1/orders":              `{"customerId":"ada","lines":[{"sku":"book","quantity":1}]}`,
		"POST /v1/stock/{sku}/receive": `{"quantity":1}`,
		"POST /v1/stock/{sku}/adjust":  `{"delta":1,"reason":"found"}`,
		"POST /ops/parked/drop":        `{"key":"k"}`,
	}
	variables := strings.NewReplacer("{id}", "x", "{sku}", "book", "{name}", event.Order, "{file}", "x")
	routetest.Check(t, &routetest.Server{
		Spec: "gateway/openapi.yaml", MaxBodyBytes: 1 << 20, MaxAllocated: 48 << 20,
		Allowed: "admin:password of admin", Denied: []string{"nobody:password of nobody"},
		Example: func(route string) (string, string) {
			_, path, _ := strings.Cut(route, " ")
			return variables.Replace(path), bodies[route]
		},
		Dial: func(route string) (*tls.Conn, error) {
			role := event.Gateway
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
			return fmt.Sprint(ends)
		},
	})
}
