package event

import (
	"maps"
	"slices"
)

// Topics of the order services.
const (
	OrderCommands   = "order-commands"
	OrderEvents     = "order-events"
	PaymentEvents   = "payment-events"
	InventoryEvents = "inventory-events"
	ShippingEvents  = "shipping-events"
)

// Names of the services in ce_source.
const (
	Gateway   = "gateway"
	Order     = "order"
	Payment   = "payment"
	Inventory = "inventory"
	Shipping  = "shipping"
	Query     = "query"
	PSP       = "psp"

	Notification = "notification"
	Mail         = "mail"
)

// OrderMails is the outbox of the test mail server. It is not among Topics, because no service
// folds it.
const OrderMails = "order-mails"

// DefaultWarehouse is the only warehouse unless others are configured.
const DefaultWarehouse = "wh-1"

// A Topic describes a topic to create.
type Topic struct {
	Name       string
	Writer     string // the only service that appends to it
	Partitions int32
}

// Topics returns all topics. Each is an event store without retention. inventory-events has one partition per
// warehouse.
func Topics() []Topic {
	return []Topic{
		{OrderCommands, Gateway, 6},
		{OrderEvents, Order, 6},
		{PaymentEvents, Payment, 6},
		{InventoryEvents, Inventory, 1},
		{ShippingEvents, Shipping, 6},
	}
}

// Types returns the names of all event types of the order services, sorted.
func Types() []string { return slices.Sorted(maps.Keys(decoders)) }

// Writer returns the service that writes a topic, "" for other topics.
func Writer(topic string) string {
	for _, t := range Topics() {
		if t.Name == topic {
			return t.Writer
		}
	}
	return ""
}

// Source returns ce_source of a service.
func Source(service string) string { return "/services/" + service }
