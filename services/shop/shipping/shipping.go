// Package shipping owns shipping-events: parcels, and whether they are dispatched.
//
// It prepares a parcel when the payment is captured and dispatches it when the stock is reserved. It alone decides whether an order can
// still be cancelled: the refund and the release of stock follow from shipment.cancelled, and a dispatched parcel is never cancelled.
//
// This package is part of Stela's implementation, and its API may change in any release.
package shipping

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
)

// Carrier is the carrier of all parcels.
const Carrier = "stela-post"

// A Shipment is the row of one order's parcel.
type Shipment struct {
	Prepared      bool `json:"prepared,omitempty"`
	Dispatched    bool `json:"dispatched,omitempty"`
	Cancelled     bool `json:"cancelled,omitempty"`
	CancelRefused bool `json:"cancelRefused,omitempty"`
}

// New returns the service.
func New() *framework.Entity[Shipment] {
	c := framework.NewEntity[Shipment](event.Shipping)
	c.SetTopic(event.ShippingEvents, 6)
	c.Divide()
	c.Trust(event.OrderEvents, event.Order, event.Types()...)
	c.Trust(event.PaymentEvents, event.Payment, event.Types()...)
	c.Trust(event.InventoryEvents, event.Inventory, event.Types()...)
	c.RouteByMember("orderId", event.OrderEvents, event.PaymentEvents, event.InventoryEvents)
	c.Unordered(event.InventoryEvents) // A warehouse is one stream, and its orders must not wait for each other.

	framework.Event(c, "shipment.prepared", func(s *Shipment, _ event.ShipmentPrepared) { s.Prepared = true })
	framework.Event(c, "shipment.dispatched", func(s *Shipment, _ event.ShipmentDispatched) { s.Dispatched = true })
	framework.Event(c, "shipment.cancelled", func(s *Shipment, _ event.ShipmentCancelled) { s.Cancelled = true })
	framework.Event(c, "shipment.cancel_refused", func(s *Shipment, _ event.ShipmentCancelRefused) { s.CancelRefused = true })

	framework.On(c, event.PaymentEvents, "payment.captured", nil, prepare)
	c.StartAt(event.PaymentEvents, "payment.captured", time.Time{})
	framework.On(c, event.InventoryEvents, "stock.reserved", nil, dispatch)
	c.StartAt(event.InventoryEvents, "stock.reserved", time.Time{})
	framework.On(c, event.InventoryEvents, "stock.rejected", nil, giveUp)
	c.StartAt(event.InventoryEvents, "stock.rejected", time.Time{})
	framework.On(c, event.OrderEvents, "order.cancel_requested", nil, cancel)
	c.StartAt(event.OrderEvents, "order.cancel_requested", time.Time{})
	return c
}

func prepare(d *framework.Decider, s Shipment, e event.PaymentCaptured) error {
	if s.Prepared || s.Cancelled {
		return nil
	}
	return d.Append(prepared(e.OrderID))
}

func dispatch(d *framework.Decider, s Shipment, e event.StockReserved) error {
	switch {
	case s.Dispatched || s.Cancelled:
		return nil
	case s.Prepared:
		return d.Append(Dispatch(e.OrderID))
	}
	// Only paid orders are reserved, so the reservation has overtaken payment.captured.
	return d.Append(prepared(e.OrderID), Dispatch(e.OrderID))
}

func giveUp(d *framework.Decider, s Shipment, e event.StockRejected) error {
	if s.Cancelled {
		return nil
	}
	return d.Append(event.ShipmentCancelled{OrderID: e.OrderID, Reason: e.EventType()})
}

func cancel(d *framework.Decider, s Shipment, e event.OrderCancelRequested) error {
	switch {
	case s.Cancelled || s.CancelRefused:
		return nil
	case s.Dispatched:
		return d.Append(event.ShipmentCancelRefused{OrderID: e.OrderID})
	}
	return d.Append(event.ShipmentCancelled{OrderID: e.OrderID, Reason: e.EventType()})
}

// Dispatch returns the event with which an order's parcel leaves.
func Dispatch(order string) event.ShipmentDispatched {
	return event.ShipmentDispatched{OrderID: order, ShipmentID: shipmentID(order), Carrier: Carrier, TrackingNo: trackingNo(order)}
}

func prepared(order string) event.ShipmentPrepared {
	return event.ShipmentPrepared{OrderID: order, ShipmentID: shipmentID(order)}
}

func shipmentID(order string) string { return "shp-" + order }

// trackingNo returns a number of twelve digits that is derived from the order.
func trackingNo(order string) string {
	sum := sha256.Sum256([]byte(shipmentID(order)))
	return fmt.Sprintf("SP%012d", binary.BigEndian.Uint64(sum[:])%1_000_000_000_000)
}
