// Package order owns order-events: whether an order is accepted, its prices, and what has happened
// to it in the other services. Their events arrive in any order, and each is recorded once.
//
// The service only asks for a cancellation, when the customer wants it or the payment takes too
// long. Shipping decides on it, and payment then refunds or prevents the charge.
//
// Records that another program writes to order-events are orders too: see intake.go.
//
// This package is part of Stela's implementation, and its API may change in any release.
package order

import (
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/strictjson"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/internal/fastjson"
)

// DefaultPaymentTimeout is the default time after which an unpaid order is cancelled.
const DefaultPaymentTimeout = 15 * time.Minute

// ReasonUnpaid is the reason in order.cancel_requested after the payment timeout.
const ReasonUnpaid = "payment_timeout"

// An Order is the state of one order.
type Order struct {
	// Content is order.placed without the address, which no decision needs.
	Content event.OrderPlaced `json:"content"`

	// PlacedAt is the time from which the payment timeout counts.
	PlacedAt time.Time `json:"placedAt,omitzero"`

	Placed          bool `json:"placed,omitempty"`
	Rejected        bool `json:"rejected,omitempty"`
	CancelRequested bool `json:"cancelRequested,omitempty"`
	CancelRefused   bool `json:"cancelRefused,omitempty"`
	Cancelled       bool `json:"cancelled,omitempty"`
	Paid            bool `json:"paid,omitempty"`
	Declined        bool `json:"declined,omitempty"`
	Refunded        bool `json:"refunded,omitempty"`
	StockConfirmed  bool `json:"stockConfirmed,omitempty"`
	StockRejected   bool `json:"stockRejected,omitempty"`
	Shipped         bool `json:"shipped,omitempty"`

	// TookID says that a submission lost its id to this order. Commands with the id mean that
	// submission, so they must not cancel this order.
	TookID bool `json:"tookId,omitempty"`
}

// New returns the service for a price list.
func New(catalogue Catalogue, paymentTimeout time.Duration) *framework.Entity[Order] {
	c := framework.NewEntity[Order](event.Order)
	c.SetTopic(event.OrderEvents, 6)
	c.Divide()
	c.Trust(event.OrderCommands, event.Gateway, event.Types()...)
	c.Trust(event.PaymentEvents, event.Payment, event.Types()...)
	c.Trust(event.InventoryEvents, event.Inventory, event.Types()...)
	c.Trust(event.ShippingEvents, event.Shipping, event.Types()...)
	c.RouteByMember("orderId", event.OrderCommands, event.PaymentEvents, event.InventoryEvents, event.ShippingEvents)
	c.Unordered(event.InventoryEvents) // A warehouse is one stream, and its orders must not wait for each other.

	framework.EventWithRows(c, "order.placed", func(f framework.Folder, o *Order, e event.OrderPlaced) {
		e.ShipTo = nil
		o.Placed, o.PlacedAt, o.Content = true, f.Time(), e
	})
	framework.Event(c, "order.rejected", func(o *Order, e event.OrderRejected) {
		o.TookID = e.Code == event.CodeIDTaken
		o.Rejected = !o.TookID
	})
	framework.Event(c, "order.cancel_requested", func(o *Order, _ event.OrderCancelRequested) { o.CancelRequested = true })
	framework.Event(c, "order.cancel_refused", func(o *Order, _ event.OrderCancelRefused) { o.CancelRefused = true })
	framework.Event(c, "order.cancelled", func(o *Order, _ event.OrderCancelled) { o.Cancelled = true })
	framework.Event(c, "order.paid", func(o *Order, _ event.OrderPaid) { o.Paid = true })
	framework.Event(c, "order.declined", func(o *Order, _ event.OrderDeclined) { o.Declined = true })
	framework.Event(c, "order.refunded", func(o *Order, _ event.OrderRefunded) { o.Refunded = true })
	framework.Event(c, "order.stock_confirmed", func(o *Order, _ event.OrderStockConfirmed) { o.StockConfirmed = true })
	framework.Event(c, "order.stock_rejected", func(o *Order, _ event.OrderStockRejected) { o.StockRejected = true })
	framework.Event(c, "order.shipped", func(o *Order, _ event.OrderShipped) { o.Shipped = true })

	s := &service{catalogue: catalogue, paymentTimeout: paymentTimeout}
	s.unpaid = framework.NewTimer(c, "unpaid", func(d *framework.Decider, o Order, _ struct{}) error {
		// An instance of version 0.7 records a payment without cancelling the timer.
		return once(d, !o.awaitsPayment(), event.OrderCancelRequested{OrderID: d.Stream(), Reason: ReasonUnpaid})
	})
	framework.On(c, event.OrderCommands, "order.submitted", nil, s.submit)
	c.StartAt(event.OrderCommands, "order.submitted", time.Time{})
	framework.On(c, event.OrderCommands, "order.cancel", nil, func(d *framework.Decider, o Order, e event.OrderCancel) error {
		return s.advance(d, o.CancelRequested || o.Rejected || o.TookID, event.OrderCancelRequested{OrderID: e.OrderID, Reason: e.Reason})
	})
	c.StartAt(event.OrderCommands, "order.cancel", time.Time{})
	framework.OnForeign(c, event.OrderEvents, foreignStream, s.placeForeign)
	c.StartAt(event.OrderEvents, "", time.Time{})
	framework.OnForeign(c, event.OrderCommands, foreignStream, s.placeForeign)
	c.StartAt(event.OrderCommands, "", time.Time{})
	s.recordProgress(c)

	// Up to version 0.7, the timeout followed from a condition. A service that has never had one needs none of this.
	c.RetireTimer("unpaid")
	framework.Backfill(c, "unpaid", func(d *framework.Decider, o Order) error {
		if o.awaitsPayment() {
			s.unpaid.Start(d, o.PlacedAt.Add(paymentTimeout), struct{}{})
		}
		return nil
	})
	return c
}

// A service has the handlers, which start and cancel the payment timeout.
type service struct {
	catalogue      Catalogue
	paymentTimeout time.Duration
	unpaid         *framework.Timers[struct{}]
}

// A submission is an order.submitted, which a Kafka client may have written without the gateway's checks.
type submission struct {
	event.OrderSubmitted
	Misspelled error `json:"-"`
}

// UnmarshalJSON notes a misspelling instead of failing, so that a replay still reads what an earlier release has placed.
func (s *submission) UnmarshalJSON(text []byte) error {
	if err := fastjson.Unmarshal(text, &s.OrderSubmitted); err != nil {
		return err
	}
	s.Misspelled = strictjson.CheckSpelling(text, &s.OrderSubmitted)
	return nil
}

func (s *service) submit(d *framework.Decider, o Order, in submission) error {
	e := in.OrderSubmitted
	switch {
	case !event.IsOrderID(e.OrderID):
		return framework.Refuse(fmt.Sprintf("order id %q: expected 1 to 64 letters, digits, dots, dashes and underscores", e.OrderID))
	case o.Placed && !o.Content.Matches(e):
		return once(d, o.TookID, event.IDTaken(e.OrderID))
	case o.Placed || o.Rejected:
		return nil
	case in.Misspelled != nil:
		return d.Append(event.OrderRejected{OrderID: e.OrderID, Code: CodeMisspelled, Detail: in.Misspelled.Error()})
	}
	priced := Price(s.catalogue, e)
	if placed, ok := priced.(event.OrderPlaced); ok {
		return s.place(d, o, placed)
	}
	return d.Append(priced)
}

// place starts the payment timeout, unless a cancellation has come before the order.
func (s *service) place(d *framework.Decider, o Order, e event.OrderPlaced) error {
	if o.Placed = true; o.awaitsPayment() {
		s.unpaid.Start(d, d.Now().Add(s.paymentTimeout), struct{}{})
	}
	return d.Append(e)
}

// awaitsPayment also counts the steps that follow a payment, since they may be recorded before it.
func (o Order) awaitsPayment() bool {
	paid := o.Paid || o.StockConfirmed || o.StockRejected || o.Shipped
	ending := o.Declined || o.CancelRequested || o.Cancelled || o.Refunded
	return o.Placed && !paid && !ending
}

// recordProgress declares the reactions that copy the other services' results into the order.
func (s *service) recordProgress(c *framework.Entity[Order]) {
	framework.On(c, event.PaymentEvents, "payment.captured", nil, func(d *framework.Decider, o Order, e event.PaymentCaptured) error {
		return s.advance(d, o.Paid, event.OrderPaid{OrderID: e.OrderID, PaymentID: e.OrderID, AmountMinor: e.AmountMinor})
	})
	c.StartAt(event.PaymentEvents, "payment.captured", time.Time{})
	framework.On(c, event.PaymentEvents, "payment.declined", nil, func(d *framework.Decider, o Order, e event.PaymentDeclined) error {
		return s.advance(d, o.Declined, event.OrderDeclined{OrderID: e.OrderID, Code: e.Code})
	})
	c.StartAt(event.PaymentEvents, "payment.declined", time.Time{})
	framework.On(c, event.PaymentEvents, "payment.refunded", nil, func(d *framework.Decider, o Order, e event.PaymentRefunded) error {
		return s.advance(d, o.Refunded, event.OrderRefunded{OrderID: e.OrderID, AmountMinor: e.AmountMinor})
	})
	c.StartAt(event.PaymentEvents, "payment.refunded", time.Time{})
	framework.On(c, event.InventoryEvents, "stock.reserved", nil, func(d *framework.Decider, o Order, e event.StockReserved) error {
		return s.advance(d, o.StockConfirmed, event.OrderStockConfirmed{OrderID: e.OrderID, Warehouse: d.Key()})
	})
	c.StartAt(event.InventoryEvents, "stock.reserved", time.Time{})
	framework.On(c, event.InventoryEvents, "stock.rejected", nil, func(d *framework.Decider, o Order, e event.StockRejected) error {
		return s.advance(d, o.StockRejected, event.OrderStockRejected(e))
	})
	c.StartAt(event.InventoryEvents, "stock.rejected", time.Time{})
	framework.On(c, event.ShippingEvents, "shipment.dispatched", nil, func(d *framework.Decider, o Order, e event.ShipmentDispatched) error {
		return s.advance(d, o.Shipped, event.OrderShipped{
			OrderID: e.OrderID, ShipmentID: e.ShipmentID, TrackingNo: e.TrackingNo,
			CustomerID: o.Content.CustomerID, TotalMinor: o.Content.TotalMinor,
		})
	})
	c.StartAt(event.ShippingEvents, "shipment.dispatched", time.Time{})
	framework.On(c, event.ShippingEvents, "shipment.cancelled", nil, func(d *framework.Decider, o Order, e event.ShipmentCancelled) error {
		return s.advance(d, o.Cancelled, event.OrderCancelled(e))
	})
	c.StartAt(event.ShippingEvents, "shipment.cancelled", time.Time{})
	framework.On(c, event.ShippingEvents, "shipment.cancel_refused", nil, func(d *framework.Decider, o Order, e event.ShipmentCancelRefused) error {
		return s.advance(d, o.CancelRefused, event.OrderCancelRefused(e))
	})
	c.StartAt(event.ShippingEvents, "shipment.cancel_refused", time.Time{})
}

// advance is once for an event after which the order does not wait for its payment.
func (s *service) advance(d *framework.Decider, recorded bool, e event.Event) error {
	if !recorded {
		s.unpaid.CancelAll(d)
	}
	return once(d, recorded, e)
}

// once appends an event unless the order has recorded it.
func once(d *framework.Decider, recorded bool, e event.Event) error {
	if recorded {
		return nil
	}
	return d.Append(e)
}
