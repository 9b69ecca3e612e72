// Package inventory owns inventory-events: the available, reserved and dispatched stock.
//
// The unit of consistency is a warehouse, which is one stream: an order's lines are reserved completely or not at all, and nothing is
// reserved twice. Up to 500 inputs are decided on one after another and appended together.
//
// An article that is made to order never runs out: the missing quantity is received in the same append as its reservation. So for
// every article:
//
//	received + adjusted = available + reserved + committed
//
// This package is part of Stela's implementation, and its API may change in any release.
package inventory

import (
	"fmt"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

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

// Names of the commands. The body of each is the event that it asks for.
const (
	CommandReceive = "stock.receive"
	CommandAdjust  = "stock.adjust"
)

// RefusalUnknownSKU is the reason why a correction of an article without any receipt is refused.
const RefusalUnknownSKU = "the warehouse has never received this article"

// Warehouses is the service. A warehouse grows with every order, so all its state is in rows.
type Warehouses struct {
	*framework.Entity[struct{}]

	rules        Rules
	stocks       framework.Rows[event.Stock]         // by article
	reservations framework.Rows[Reservation]         // by order
	receipts     framework.Rows[event.StockReceived] // by reference
	corrections  framework.Rows[event.StockAdjusted] // by reference
}

// New returns the service.
func New(rules Rules) *Warehouses {
	c := framework.NewEntity[struct{}](event.Inventory)
	c.SetTopic(event.InventoryEvents, 1)
	c.Trust(event.PaymentEvents, event.Payment, event.Types()...)
	c.Trust(event.ShippingEvents, event.Shipping, event.Types()...)
	c.RouteTo(rules.Warehouse, event.PaymentEvents, event.ShippingEvents)

	w := &Warehouses{
		Entity: c, rules: rules,
		stocks:       framework.NewRows[event.Stock](c, "stock"),
		reservations: framework.NewRows[Reservation](c, "reservation"),
		receipts:     framework.NewRows[event.StockReceived](c, "receipt"),
		corrections:  framework.NewRows[event.StockAdjusted](c, "correction"),
	}
	declare(w, func(f framework.Folder, e event.StockReceived) { w.receipts.Put(f, e.Reference, e) })
	declare(w, func(f framework.Folder, e event.StockAdjusted) { w.corrections.Put(f, e.Reference, e) })
	declare(w, func(f framework.Folder, e event.StockReserved) {
		w.reservations.Put(f, e.OrderID, Reservation{State: Reserved, Lines: e.Lines})
	})
	declare(w, func(f framework.Folder, e event.StockRejected) {
		w.reservations.Put(f, e.OrderID, Reservation{State: Rejected})
	})
	declare(w, func(f framework.Folder, e event.StockReleased) {
		w.reservations.Put(f, e.OrderID, Reservation{State: Released})
	})
	declare(w, func(f framework.Folder, e event.StockCommitted) {
		w.reservations.Put(f, e.OrderID, Reservation{State: Committed})
	})
	declare(w, func(f framework.Folder, e event.StockCancelled) {
		w.reservations.Put(f, e.OrderID, Reservation{State: Cancelled})
	})

	framework.Command(c, CommandReceive, w.receive)
	framework.Command(c, CommandAdjust, w.adjust)
	framework.On(c, event.PaymentEvents, "payment.captured", nil, w.reserve)
	c.StartAt(event.PaymentEvents, "payment.captured", time.Time{})
	framework.On(c, event.ShippingEvents, "shipment.cancelled", nil, w.release)
	c.StartAt(event.ShippingEvents, "shipment.cancelled", time.Time{})
	framework.On(c, event.ShippingEvents, "shipment.dispatched", nil, w.commit)
	c.StartAt(event.ShippingEvents, "shipment.dispatched", time.Time{})
	return w
}

// declare declares an event that moves stock, besides what its fold does.
func declare[E event.Event](w *Warehouses, fold func(framework.Folder, E)) {
	var kind E
	framework.EventWithRows(w.Entity, kind.EventType(), func(f framework.Folder, _ *struct{}, e E) {
		fold(f, e)
		for _, move := range event.StockMoves(e) {
			w.stocks.Update(f, move.SKU, func(s *event.Stock) { *s = s.Add(move.Delta) })
		}
	})
}

// Stock returns the stock of an article.
func (w *Warehouses) Stock(tx *state.Tx, sku string) (event.Stock, bool) {
	return w.stocks.Read(tx, w.rules.Warehouse, sku)
}

func (w *Warehouses) receive(d *framework.Decider, _ struct{}, e event.StockReceived) error {
	if _, known := w.receipts.Get(d, e.Reference); known {
		return nil
	}
	return d.Append(e)
}

// adjust corrects the available pieces. Reserved ones belong to paid orders and stay.
func (w *Warehouses) adjust(d *framework.Decider, _ struct{}, e event.StockAdjusted) error {
	if _, known := w.corrections.Get(d, e.Reference); known {
		return nil
	}
	switch stock, known := w.stocks.Get(d, e.SKU); {
	case !known:
		return framework.Refuse(RefusalUnknownSKU)
	case stock.Available+e.Delta < 0:
		return framework.Refuse(fmt.Sprintf("cannot remove %d with %d available", -e.Delta, stock.Available))
	}
	return d.Append(e)
}

func (w *Warehouses) reserve(d *framework.Decider, _ struct{}, e event.PaymentCaptured) error {
	if _, known := w.reservations.Get(d, e.OrderID); known {
		return nil // The order was reserved, rejected, or cancelled first.
	}
	available := func(sku string) int64 {
		stock, _ := w.stocks.Get(d, sku)
		return stock.Available
	}
	for _, next := range w.rules.Reserve(e.OrderID, e.Lines, available) {
		if err := d.Append(next); err != nil {
			return err
		}
	}
	return nil
}

func (w *Warehouses) release(d *framework.Decider, _ struct{}, e event.ShipmentCancelled) error {
	switch reservation, known := w.reservations.Get(d, e.OrderID); {
	case !known:
		return d.Append(event.StockCancelled{OrderID: e.OrderID})
	case reservation.State == Reserved:
		return d.Append(event.StockReleased{OrderID: e.OrderID, Lines: reservation.Lines})
	}
	return nil
}

func (w *Warehouses) commit(d *framework.Decider, _ struct{}, e event.ShipmentDispatched) error {
	reservation, _ := w.reservations.Get(d, e.OrderID)
	if reservation.State == Committed {
		return nil
	}
	return d.Append(event.StockCommitted{OrderID: e.OrderID, Lines: reservation.Lines})
}
