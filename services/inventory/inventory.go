// Package inventory owns inventory-events: the available, reserved and dispatched stock.
//
// The unit of consistency is a warehouse, which is one stream: an order's lines are reserved completely or not at all, and nothing is
// reserved twice. Up to 256 inputs are decided on one after another and appended together.
//
// An article that is made to order never runs out: the missing quantity is received in the same append as its reservation. So for
// every article:
//
//	received + adjusted = available + reserved + committed
//
// State: table "stock", a row per warehouse and article; "reservation", per warehouse and order; "receipt", per warehouse and
// reference. Everything here is pure.
package inventory

import (
	"fmt"
	"slices"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

// Stock is the stock of an article.
type Stock = event.Stock

// States of a reservation.
const (
	Reserved  = "reserved"
	Rejected  = "rejected"
	Released  = "released"
	Committed = "committed"
	Cancelled = "cancelled" // must not be reserved any more
)

// A Reservation is an order's reservation in a warehouse.
type Reservation struct {
	State string       `json:"state"`
	Lines []event.Item `json:"lines,omitempty"` // while the state is Reserved
}

// A Receipt is a delivery with its reference.
type Receipt struct {
	SKU      string `json:"sku"`
	Quantity int64  `json:"qty"`
}

var (
	stocks       = state.NewTable[Stock]("stock")
	reservations = state.NewTable[Reservation]("reservation")
	receipts     = state.NewTable[Receipt]("receipt")
)

// GetStock returns the stock of an article.
func GetStock(tx *state.Tx, warehouse, sku string) (Stock, bool) {
	return stocks.Get(tx, warehouse, sku)
}

// GetReceipt returns the delivery with a reference.
func GetReceipt(tx *state.Tx, warehouse, reference string) (Receipt, bool) {
	return receipts.Get(tx, warehouse, reference)
}

// Receive is the command to add received goods. Each reference counts once.
type Receive struct {
	SKU       string
	Quantity  int64
	Reference string
}

// EventType implements event.Event.
func (Receive) EventType() string { return "stock.receive" }

// ReceiveInput returns the command as an input for a warehouse.
func ReceiveInput(warehouse string, r Receive) event.StoredEvent {
	return event.StoredEvent{
		Topic: event.InventoryEvents, Partition: -1, Offset: -1, Version: -1, Stream: warehouse, Type: r.EventType(), Data: r,
		ID: event.StepID(event.Inventory, r.EventType()+" "+r.Reference, warehouse),
	}
}

// Rules configure a warehouse.
type Rules struct {
	// Warehouse is the stream in which orders are reserved.
	Warehouse string
	// MadeToOrder are the articles that never run out.
	MadeToOrder []string
}

// Definition returns the service.
func Definition(rules Rules) framework.Definition {
	return framework.Definition{
		Name:   event.Inventory,
		Topic:  event.InventoryEvents,
		Inputs: []string{event.PaymentEvents, event.ShippingEvents},
		Fold:   Fold,
		Stream: rules.stream,
		Decide: rules.Decide,
		Erase: func(tx *state.Tx, _, warehouse string) {
			stocks.DeleteAll(tx, warehouse)
			reservations.DeleteAll(tx, warehouse)
			receipts.DeleteAll(tx, warehouse)
		},
	}
}

func (r Rules) stream(in event.StoredEvent) string {
	switch in.Data.(type) {
	case event.PaymentCaptured, event.ShipmentCancelled, event.ShipmentDispatched:
		return r.Warehouse
	case Receive:
		return in.Stream
	}
	return ""
}

// Decide returns the decision on an input.
func (r Rules) Decide(tx *state.Tx, in event.StoredEvent) framework.Decision {
	switch e := in.Data.(type) {
	case Receive:
		if _, received := receipts.Get(tx, in.Stream, e.Reference); received {
			return framework.NoEvents()
		}
		return framework.Append(event.StockReceived{SKU: e.SKU, Quantity: e.Quantity, Reference: e.Reference})
	case event.PaymentCaptured:
		if _, known := reservations.Get(tx, r.Warehouse, e.OrderID); known {
			return framework.NoEvents() // reserved, rejected, or cancelled first
		}
		return framework.Append(r.Reserve(e.OrderID, e.Lines, func(sku string) int64 {
			stock, _ := stocks.Get(tx, r.Warehouse, sku)
			return stock.Available
		})...)
	case event.ShipmentCancelled:
		reservation, known := reservations.Get(tx, r.Warehouse, e.OrderID)
		switch {
		case !known:
			return framework.Append(event.StockCancelled{OrderID: e.OrderID})
		case reservation.State == Reserved:
			return framework.Append(event.StockReleased{OrderID: e.OrderID, Lines: reservation.Lines})
		}
		return framework.NoEvents()
	case event.ShipmentDispatched:
		reservation, _ := reservations.Get(tx, r.Warehouse, e.OrderID)
		if reservation.State == Committed {
			return framework.NoEvents()
		}
		return framework.Append(event.StockCommitted{OrderID: e.OrderID, Lines: reservation.Lines})
	}
	return framework.NoEvents()
}

// Reserve returns the events that reserve all lines or none. The last one is stock.reserved or
// stock.rejected. Lines of the same article are added up.
func (r Rules) Reserve(order string, lines []event.Line, available func(sku string) int64) []event.Event {
	items := total(lines)
	var events []event.Event
	var missing []event.Shortage
	for _, item := range items {
		pieces := available(item.SKU)
		shortage := item.Quantity - pieces
		switch {
		case shortage <= 0:
		case slices.Contains(r.MadeToOrder, item.SKU):
			events = append(events, event.StockReceived{SKU: item.SKU, Quantity: shortage, Reference: "made for " + order})
		default:
			missing = append(missing, event.Shortage{SKU: item.SKU, Wanted: item.Quantity, Available: pieces})
		}
	}
	if len(missing) > 0 {
		return []event.Event{event.StockRejected{OrderID: order, Missing: missing}}
	}
	return append(events, event.StockReserved{OrderID: order, Lines: items})
}

// total adds up the lines of each article, in order of first appearance.
func total(lines []event.Line) []event.Item {
	var items []event.Item
	for _, line := range lines {
		i := slices.IndexFunc(items, func(item event.Item) bool { return item.SKU == line.SKU })
		if i < 0 {
			items = append(items, event.Item{SKU: line.SKU, Quantity: line.Quantity})
			continue
		}
		items[i].Quantity += line.Quantity
	}
	return items
}

// Fold applies an event to a warehouse's rows.
func Fold(tx *state.Tx, e event.StoredEvent) error {
	warehouse := e.Stream
	switch data := e.Data.(type) {
	case event.StockReceived:
		receipts.Put(tx, Receipt{SKU: data.SKU, Quantity: data.Quantity}, warehouse, data.Reference)
	case event.StockAdjusted:
	case event.StockReserved:
		reservations.Put(tx, Reservation{State: Reserved, Lines: data.Lines}, warehouse, data.OrderID)
	case event.StockRejected:
		reservations.Put(tx, Reservation{State: Rejected}, warehouse, data.OrderID)
	case event.StockReleased:
		reservations.Put(tx, Reservation{State: Released}, warehouse, data.OrderID)
	case event.StockCommitted:
		reservations.Put(tx, Reservation{State: Committed}, warehouse, data.OrderID)
	case event.StockCancelled:
		reservations.Put(tx, Reservation{State: Cancelled}, warehouse, data.OrderID)
	default:
		return fmt.Errorf("%s is not an event of a warehouse", e.Type)
	}
	for _, item := range event.StockMoves(e.Data) {
		stock, _ := stocks.Get(tx, warehouse, item.SKU)
		stocks.Put(tx, stock.Add(item.Delta), warehouse, item.SKU)
	}
	return nil
}
