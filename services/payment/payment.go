// Package payment owns payment-events: what is to be charged or refunded, and the results.
//
// It has the rules of a payment. A payment provider (PSP) can charge and void by key; its protocol is in services/psp.
//
// The provider is only called for an event that is in the log: payment.requested leads to charge, payment.refund_requested to void. The
// order's id is the key of both, so calls may be repeated. void refunds a charge, or prevents it if there was none, which resolves
// the race between a charge in flight and a refund.
//
// The provider's response may differ from what it does. Only a charge of the full amount captures a payment. A pending charge is
// requested again. After a refusal, or a charge of another amount, the payment is declined and voided, so that the customer pays nothing.
//
// This package is part of Stela's implementation, and its API may change in any release.
package payment

import (
	"fmt"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
)

// A Payment is the row of one order's payment.
type Payment struct {
	Requested       bool         `json:"requested,omitempty"`
	Captured        bool         `json:"captured,omitempty"`
	Declined        bool         `json:"declined,omitempty"`
	RefundRequested bool         `json:"refundRequested,omitempty"`
	Refunded        bool         `json:"refunded,omitempty"`
	Charge          Request      `json:"charge"`
	Lines           []event.Line `json:"lines,omitempty"`
}

// CodeAmount is the code of a payment for which the provider charged another amount.
const CodeAmount = "charged_another_amount"

// DefaultCalls is the default limit of an instance's calls in flight. A call without a response
// counts until it times out.
const DefaultCalls = 64

// New returns the service. Each instance has at most the given number of calls in flight.
func New(provider Provider, calls int) *framework.Entity[Payment] {
	c := framework.NewEntity[Payment](event.Payment)
	c.SetTopic(event.PaymentEvents, 6)
	c.Divide()
	c.SetStateVersion(1)
	c.Trust(event.OrderEvents, event.Order, event.Types()...)
	c.Trust(event.InventoryEvents, event.Inventory, event.Types()...)
	c.Trust(event.ShippingEvents, event.Shipping, event.Types()...)
	c.RouteByMember("orderId", event.OrderEvents, event.InventoryEvents, event.ShippingEvents)
	c.Unordered(event.InventoryEvents) // A warehouse is one stream, and its orders must not wait for each other.

	framework.Event(c, "payment.requested", func(p *Payment, e event.PaymentRequested) {
		p.Requested, p.Lines = true, e.Lines
		p.Charge = Request{AmountMinor: e.AmountMinor, Currency: e.Currency, Method: e.Method, MinorDigits: e.MinorDigits}
	})
	framework.Event(c, "payment.captured", func(p *Payment, _ event.PaymentCaptured) { p.Captured = true })
	framework.Event(c, "payment.declined", func(p *Payment, _ event.PaymentDeclined) { p.Declined = true })
	framework.Event(c, "payment.refund_requested", func(p *Payment, _ event.PaymentRefundRequested) { p.RefundRequested = true })
	framework.Event(c, "payment.refunded", func(p *Payment, _ event.PaymentRefunded) { p.Refunded = true })

	framework.On(c, event.OrderEvents, "order.placed", nil, request)
	framework.On(c, event.InventoryEvents, "stock.rejected", nil, refund[event.StockRejected])
	framework.On(c, event.ShippingEvents, "shipment.cancelled", nil, refund[event.ShipmentCancelled])
	framework.Call(c, "psp", Payment.pending, provider.send, record, framework.KeyedByStream,
		func(e *framework.Effect) { e.Concurrency = calls })
	// A charge is late if it has raced with a refund, whose void gives it back.
	framework.OnLate(c, "psp", func(*framework.Decider, Payment, Request, Outcome) error { return nil })
	return c
}

func request(d *framework.Decider, p Payment, e event.OrderPlaced) error {
	if p.Requested || p.RefundRequested {
		return nil
	}
	return d.Append(event.PaymentRequested{
		OrderID: e.OrderID, PaymentID: e.OrderID, AmountMinor: e.TotalMinor, Currency: e.Currency,
		Method: e.PaymentMethod, Lines: e.Lines, MinorDigits: e.MinorDigits,
	})
}

// refund requests a refund, also if nothing was charged yet: the event prevents a later charge.
func refund[E event.Event](d *framework.Decider, p Payment, cause E) error {
	if p.RefundRequested || p.Declined {
		return nil
	}
	return d.Append(event.PaymentRefundRequested{OrderID: d.Stream(), Reason: cause.EventType()})
}

// pending returns the call that the payment waits for.
func (p Payment) pending() (Request, bool) {
	if p.RefundRequested {
		return Request{Void: true}, !p.Refunded
	}
	return p.Charge, p.Requested && !p.Captured && !p.Declined && !p.Refunded
}

// record turns the outcome of a call into events.
func record(d *framework.Decider, p Payment, outcome Outcome) error {
	if voided, ok := outcome.(Voided); ok {
		return recordVoid(d, p, voided)
	}
	switch o := outcome.(type) {
	case Charged:
		amount, exact := event.FromMinor(o.AmountMinor, p.Charge.Currency, p.Charge.MinorDigits)
		if !exact || amount != p.Charge.AmountMinor {
			return declineAndVoid(d, CodeAmount)
		}
		return d.Append(event.PaymentCaptured{OrderID: d.Stream(), AmountMinor: amount, PSPRef: o.Reference, Lines: p.Lines})
	case Refused:
		return d.Append(event.PaymentDeclined{OrderID: d.Stream(), Code: o.Code})
	case GivenUp:
		return declineAndVoid(d, o.Code)
	}
	return fmt.Errorf("%T is not an outcome of a call", outcome)
}

func recordVoid(d *framework.Decider, p Payment, o Voided) error {
	if p.Captured && p.Charge.AmountMinor > 0 && o.AmountMinor == 0 {
		// The call stays pending until the provider finds the charge.
		return framework.Refuse("order " + d.Stream() + ": the provider refunded nothing and does not know the charge")
	}
	amount, _ := event.FromMinor(o.AmountMinor, p.Charge.Currency, p.Charge.MinorDigits)
	return d.Append(event.PaymentRefunded{OrderID: d.Stream(), AmountMinor: amount, PSPRef: o.Reference})
}

// declineAndVoid declines a payment and requests a refund in one append. If another instance
// records the charge, one of the two appends has a conflict.
func declineAndVoid(d *framework.Decider, code string) error {
	declined := event.PaymentDeclined{OrderID: d.Stream(), Code: code}
	return d.Append(declined, event.PaymentRefundRequested{OrderID: d.Stream(), Reason: declined.EventType()})
}
