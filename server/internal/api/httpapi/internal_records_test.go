package httpapi_test

import (
	"strings"
	"testing"
)

func TestInternalRecordsOfServicesReachOnlyThoseWhoAsk(t *testing.T) {
	withNode(t, func(n *node) {
		const internal, events = "stela.call.started", "/v1/topics/orders/events"
		n.createOrders(1)
		n.appendTyped("o1", internal, "1")
		n.appendTyped("o1", "placed", "2")
		n.call(201, "PUT", "/v1/queues/all", `{"topics":["orders"]}`)
		n.call(201, "PUT", "/v1/queues/calls", `{"topics":["orders"],"configs":{"share.event.types":"placed,`+internal+`"}}`)
		for request, want := range map[string]bool{
			"GET " + events: false,
			"GET " + events + "?direction=backward&prefix=o":              false,
			"GET " + events + "?type=placed&type=" + internal:             true,
			"GET /v1/topics/orders/streams/o1":                            true,
			"POST /v1/topics/orders/queues/all/receive?limit=10&wait=5":   false,
			"POST /v1/topics/orders/queues/calls/receive?limit=10&wait=5": true,
		} {
			method, target, _ := strings.Cut(request, " ")
			if body := n.call(200, method, target, ""); strings.Contains(body, internal) != want || !strings.Contains(body, "placed") {
				t.Errorf("%s: %s", request, body)
			}
		}
	})
}
