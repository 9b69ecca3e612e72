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

// Stock is the number of pieces of an article in a warehouse.
type Stock struct {
	Available int64 `json:"available"`
	Reserved  int64 `json:"reserved"`
	Committed int64 `json:"committed"` // dispatched to customers
}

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
		return r.reserve(tx, e.OrderID, e.Lines)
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

// reserve reserves all lines or none. Lines of the same article are added up.
func (r Rules) reserve(tx *state.Tx, order string, lines []event.Line) framework.Decision {
	items := total(lines)
	var events []event.Event
	var missing []event.Shortage
	for _, item := range items {
		stock, _ := stocks.Get(tx, r.Warehouse, item.SKU)
		shortage := item.Quantity - stock.Available
		switch {
		case shortage <= 0:
		case slices.Contains(r.MadeToOrder, item.SKU):
			events = append(events, event.StockReceived{SKU: item.SKU, Quantity: shortage, Reference: "made for " + order})
		default:
			missing = append(missing, event.Shortage{SKU: item.SKU, Wanted: item.Quantity, Available: stock.Available})
		}
	}
	if len(missing) > 0 {
		return framework.Append(event.StockRejected{OrderID: order, Missing: missing})
	}
	return framework.Append(append(events, event.StockReserved{OrderID: order, Lines: items})...)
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
	for _, item := range StockMoves(e.Data) {
		stock, _ := stocks.Get(tx, warehouse, item.SKU)
		stocks.Put(tx, stock.Add(item.Delta), warehouse, item.SKU)
	}
	return nil
}

// A Move is a change of the stock of one article.
type Move struct {
	SKU   string
	Delta Stock
}

// Add returns the stock after a change.
func (s Stock) Add(by Stock) Stock {
	return Stock{Available: s.Available + by.Available, Reserved: s.Reserved + by.Reserved, Committed: s.Committed + by.Committed}
}

// StockMoves returns the changes of the stock by an event of a warehouse.
func StockMoves(data event.Event) []Move {
	switch e := data.(type) {
	case event.StockReceived:
		return []Move{{e.SKU, Stock{Available: e.Quantity}}}
	case event.StockAdjusted:
		return []Move{{e.SKU, Stock{Available: e.Delta}}}
	case event.StockReserved:
		return moves(e.Lines, func(n int64) Stock { return Stock{Available: -n, Reserved: n} })
	case event.StockReleased:
		return moves(e.Lines, func(n int64) Stock { return Stock{Available: n, Reserved: -n} })
	case event.StockCommitted:
		return moves(e.Lines, func(n int64) Stock { return Stock{Reserved: -n, Committed: n} })
	}
	return nil
}

func moves(items []event.Item, by func(quantity int64) Stock) []Move {
	list := make([]Move, 0, len(items))
	for _, item := range items {
		list = append(list, Move{item.SKU, by(item.Quantity)})
	}
	return list
}
