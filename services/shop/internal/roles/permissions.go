package roles

import (
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/internal/gatekeeper"
)

// Permissions are by route, whichever service serves it. What changes something needs Write on the topic that it leads to, and a query
// Read. The gatekeeper adds the operations API, and rejects any other route once the log has access control.
var Permissions = map[string]gatekeeper.Permission{
	"GET /openapi.yaml":  {},
	"GET /":              {},
	"GET /assets/{file}": {},

	"GET /v1/services/{name}/rebuild":  gatekeeper.OnCluster("describe"),
	"POST /v1/services/{name}/rebuild": gatekeeper.OnCluster("alter"),

	"GET /v1/status":      gatekeeper.OnCluster("describe"),
	"PUT /v1/mode":        gatekeeper.OnCluster("alter"),
	"POST /v1/orders":     gatekeeper.OnTopics("write", event.OrderCommands),
	"GET /v1/orders":      gatekeeper.OnTopics("read", event.OrderEvents),
	"GET /v1/orders/{id}": gatekeeper.OnTopics("read", event.OrderEvents),
	"GET /v1/stock":       gatekeeper.OnTopics("read", event.InventoryEvents),
	"GET /v1/stock/{sku}": gatekeeper.OnTopics("read", event.InventoryEvents),
	"POST /v1/charges":    gatekeeper.OnTopics("write", event.PaymentEvents),
	"POST /v1/voids":      gatekeeper.OnTopics("write", event.PaymentEvents),
	"GET /v1/ledger":      gatekeeper.OnTopics("read", event.PaymentEvents),
	"POST /v1/mails":      gatekeeper.OnTopics("write", event.OrderMails),
	"GET /v1/mails":       gatekeeper.OnTopics("read", event.OrderMails),
	"GET /v1/orders/{id}/events": gatekeeper.OnTopics("read", // whole events, of all these
		event.OrderCommands, event.OrderEvents, event.PaymentEvents, event.InventoryEvents, event.ShippingEvents),
	"GET /v1/orders/{id}/positions": gatekeeper.OnTopics("read", event.OrderEvents),
	"POST /v1/orders/{id}/cancel":   gatekeeper.OnTopics("write", event.OrderCommands),
	"POST /v1/stock/{sku}/adjust":   gatekeeper.OnTopics("write", event.InventoryEvents),
	"POST /v1/stock/{sku}/receive":  gatekeeper.OnTopics("write", event.InventoryEvents),
}
