package api

import (
	"time"

	"github.com/stela-db/stela/services/event"
)

// Statuses of an order.
const (
	Submitted       = "SUBMITTED"
	Rejected        = "REJECTED"
	Placed          = "PLACED"
	AwaitingPayment = "AWAITING_PAYMENT"
	Declined        = "DECLINED"
	Paid            = "PAID"
	Confirmed       = "CONFIRMED"
	Shipped         = "SHIPPED"
	Cancelling      = "CANCELLING"
	Cancelled       = "CANCELLED"
	Refunded        = "REFUNDED"
)

// Statuses returns all statuses, in the order in which an order may reach them.
func Statuses() []string {
	return []string{Submitted, Rejected, Placed, AwaitingPayment, Declined, Paid, Confirmed, Shipped, Cancelling, Cancelled, Refunded}
}

// IsFinal reports whether an order stays in this status unless somebody intervenes.
func IsFinal(status string) bool {
	switch status {
	case Rejected, Declined, Shipped, Cancelled, Refunded:
		return true
	}
	return false
}

// A Document is the state of one order. Each part is folded from one topic only, so the order in which topics are read
// does not matter.
type Document struct {
	Command  *Command  `json:"command,omitempty"`
	Order    *Order    `json:"order,omitempty"`
	Payment  *Payment  `json:"payment,omitempty"`
	Stock    *Stock    `json:"stock,omitempty"`
	Shipment *Shipment `json:"shipment,omitempty"`
}

// Command is folded from order-commands.
type Command struct {
	CustomerID string                `json:"customerId"`
	Lines      []event.RequestedLine `json:"lines"`
	Currency   string                `json:"currency"`
	At         time.Time             `json:"at"`
	HasAddress bool                  `json:"hasAddress,omitempty"`
}

// Order is folded from order-events.
type Order struct {
	Placed     bool         `json:"placed,omitempty"`
	Rejected   bool         `json:"rejected,omitempty"`
	Code       string       `json:"code,omitempty"`
	Detail     string       `json:"detail,omitempty"`
	CustomerID string       `json:"customerId,omitempty"`
	Lines      []event.Line `json:"lines,omitempty"`
	TotalMinor int64        `json:"totalMinor"`
	Currency   string       `json:"currency,omitempty"`
	Digits     *int         `json:"minorDigits,omitempty"` // as in order.placed
	Version    int64        `json:"version"`
	First      time.Time    `json:"first"`
	Last       time.Time    `json:"last"`

	TookID       bool   `json:"tookId,omitempty"` // see event.CodeIDTaken
	CancelReason string `json:"cancelReason,omitempty"`
}

// Payment is folded from payment-events.
type Payment struct {
	Requested       bool      `json:"requested,omitempty"`
	Captured        bool      `json:"captured,omitempty"`
	Declined        bool      `json:"declined,omitempty"`
	RefundRequested bool      `json:"refundRequested,omitempty"`
	Refunded        bool      `json:"refunded,omitempty"`
	Code            string    `json:"code,omitempty"`
	AmountMinor     int64     `json:"amountMinor"`
	RefundedMinor   int64     `json:"refundedMinor,omitempty"`
	Reference       string    `json:"pspRef,omitempty"`
	Digits          *int      `json:"minorDigits,omitempty"` // as in payment.requested
	Last            time.Time `json:"last"`
}

// Stock is folded from inventory-events.
type Stock struct {
	State     string           `json:"state"` // reserved, rejected, released, committed, cancelled
	Warehouse string           `json:"warehouse"`
	Missing   []event.Shortage `json:"missing,omitempty"`
	Last      time.Time        `json:"last"`
}

// Shipment is folded from shipping-events.
type Shipment struct {
	State      string    `json:"state"` // prepared, dispatched, cancelled
	ShipmentID string    `json:"shipmentId,omitempty"`
	Carrier    string    `json:"carrier,omitempty"`
	TrackingNo string    `json:"trackingNo,omitempty"`
	Reason     string    `json:"reason,omitempty"`
	Last       time.Time `json:"last"`
}

// Apply applies an event to the part of its topic.
func (d *Document) Apply(e event.StoredEvent) {
	switch e.Topic {
	case event.OrderCommands:
		if s, ok := e.Data.(event.OrderSubmitted); ok && d.Command == nil {
			d.Command = &Command{CustomerID: s.CustomerID, Lines: s.Lines, Currency: s.Currency, At: e.Time, HasAddress: len(s.ShipTo) > 0}
		}
	case event.OrderEvents:
		d.applyOrder(e)
	case event.PaymentEvents:
		d.applyPayment(e)
	case event.InventoryEvents:
		d.applyStock(e)
	case event.ShippingEvents:
		d.applyShipment(e)
	}
}

func (d *Document) applyOrder(e event.StoredEvent) {
	if d.Order == nil {
		d.Order = &Order{First: e.Time}
	}
	o := d.Order
	o.Version, o.Last = e.Version, e.Time
	switch data := e.Data.(type) {
	case event.OrderPlaced:
		o.Placed = true
		o.CustomerID, o.Lines, o.TotalMinor, o.Currency = data.CustomerID, data.Lines, data.TotalMinor, data.Currency
		o.Digits = data.MinorDigits
	case event.OrderRejected:
		if o.TookID = data.Code == event.CodeIDTaken; !o.TookID {
			o.Rejected, o.Code, o.Detail = true, data.Code, data.Detail
		}
	case event.OrderCancelRequested:
		o.CancelReason = data.Reason
	}
}

func (d *Document) applyPayment(e event.StoredEvent) {
	if d.Payment == nil {
		d.Payment = &Payment{}
	}
	p := d.Payment
	p.Last = e.Time
	switch data := e.Data.(type) {
	case event.PaymentRequested:
		p.Requested, p.AmountMinor, p.Digits = true, data.AmountMinor, data.MinorDigits
	case event.PaymentCaptured:
		p.Captured, p.Reference = true, data.PSPRef
		if data.AmountMinor > 0 {
			p.AmountMinor = data.AmountMinor
		}
	case event.PaymentDeclined:
		p.Declined, p.Code = true, data.Code
	case event.PaymentRefundRequested:
		p.RefundRequested = true
	case event.PaymentRefunded:
		p.Refunded, p.RefundedMinor = true, data.AmountMinor
	}
}

func (d *Document) applyStock(e event.StoredEvent) {
	next := Stock{Warehouse: e.Stream, Last: e.Time}
	switch data := e.Data.(type) {
	case event.StockReserved:
		next.State = "reserved"
	case event.StockRejected:
		next.State, next.Missing = "rejected", data.Missing
	case event.StockReleased:
		next.State = "released"
	case event.StockCommitted:
		next.State = "committed"
	case event.StockCancelled:
		next.State = "cancelled"
	default:
		return
	}
	d.Stock = &next
}

func (d *Document) applyShipment(e event.StoredEvent) {
	if d.Shipment == nil {
		d.Shipment = &Shipment{}
	}
	s := d.Shipment
	s.Last = e.Time
	switch data := e.Data.(type) {
	case event.ShipmentPrepared:
		s.State, s.ShipmentID = "prepared", data.ShipmentID
	case event.ShipmentDispatched:
		s.State, s.ShipmentID, s.Carrier, s.TrackingNo = "dispatched", data.ShipmentID, data.Carrier, data.TrackingNo
	case event.ShipmentCancelled:
		s.State, s.Reason = "cancelled", data.Reason
	}
}

// Status returns the order's status. It depends only on the parts, not on the order in which topics are read.
func (d *Document) Status() string {
	var (
		order    Order
		payment  Payment
		stock    Stock
		shipment Shipment
	)
	if d.Order != nil {
		order = *d.Order
	}
	if d.Payment != nil {
		payment = *d.Payment
	}
	if d.Stock != nil {
		stock = *d.Stock
	}
	if d.Shipment != nil {
		shipment = *d.Shipment
	}
	switch {
	case shipment.State == "dispatched":
		return Shipped
	case payment.Refunded && payment.Captured:
		return Refunded
	case order.Rejected:
		return Rejected
	case payment.Declined:
		return Declined
	case shipment.State == "cancelled" || payment.RefundRequested || stock.State == "rejected":
		if payment.Refunded {
			return Cancelled
		}
		return Cancelling
	case stock.State == "reserved" || stock.State == "committed":
		return Confirmed
	case payment.Captured:
		return Paid
	case payment.Requested:
		return AwaitingPayment
	case order.Placed:
		return Placed
	default:
		return Submitted
	}
}

// CustomerID returns the customer, "" if not known yet.
func (d *Document) CustomerID() string {
	switch {
	case d.Command != nil:
		return d.Command.CustomerID
	case d.Order != nil:
		return d.Order.CustomerID
	}
	return ""
}

// CreatedAt returns when the order was submitted, or placed from outside. Zero if neither is known yet.
func (d *Document) CreatedAt() time.Time {
	switch {
	case d.Command != nil:
		return d.Command.At
	case d.Order != nil:
		return d.Order.First
	}
	return time.Time{}
}

// UpdatedAt returns the time of the last event.
func (d *Document) UpdatedAt() time.Time {
	var last time.Time
	later := func(t time.Time) {
		if t.After(last) {
			last = t
		}
	}
	if d.Command != nil {
		later(d.Command.At)
	}
	if d.Order != nil {
		later(d.Order.Last)
	}
	if d.Payment != nil {
		later(d.Payment.Last)
	}
	if d.Stock != nil {
		later(d.Stock.Last)
	}
	if d.Shipment != nil {
		later(d.Shipment.Last)
	}
	return last
}
