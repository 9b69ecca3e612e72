// Package payment owns payment-events: what is to be charged or refunded, and the results.
//
// It has the rules of a payment. A payment provider (PSP) can charge and void by key; its protocol is in services/shop/psp.
//
// The decision that appends payment.requested starts a charge, and the one that appends payment.refund_requested a void. The
// order's id is the provider's key for both, so calls may be repeated. A void refunds a charge, or prevents it if there was none, which resolves
// the race between a charge in flight and a refund.
//
// The provider's response may differ from what it does. Only a charge of the full amount captures a payment. A pending charge is
// requested again. After a refusal, or a charge of another amount, the payment is declined and voided, so that the customer pays nothing.
//
// This package is part of Stela's implementation, and its API may change in any release.
package payment

import (
	"fmt"
	"time"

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

// CodeGivenUp is the code of a payment whose charge an operator has given up.
const CodeGivenUp = "given_up"

// DefaultCalls is the default limit of an instance's calls in flight. A call without a response
// counts until it times out.
const DefaultCalls = 64

// New returns the service. Each instance has at most the given number of calls in flight.
func New(provider Provider, calls int) *framework.Entity[Payment] {
	c := framework.NewEntity[Payment](event.Payment)
	c.SetTopic(event.PaymentEvents, 6)
	c.Divide()
	c.Trust(event.OrderEvents, event.Order, event.Types()...)
	c.Trust(event.InventoryEvents, event.Inventory, event.Types()...)
	c.Trust(event.ShippingEvents, event.Shipping, event.Types()...)
	c.RouteByMember("orderId", event.OrderEvents, event.InventoryEvents, event.ShippingEvents)
	c.Unordered(event.InventoryEvents) // A warehouse is one stream, and its orders must not wait for each other.

	framework.Event(c, "payment.requested", func(p *Payment, e event.PaymentRequested) {
		p.Requested, p.Lines = true, e.Lines
		p.Charge = chargeFor(e)
	})
	framework.Event(c, "payment.captured", func(p *Payment, _ event.PaymentCaptured) { p.Captured = true })
	framework.Event(c, "payment.declined", func(p *Payment, _ event.PaymentDeclined) { p.Declined = true })
	framework.Event(c, "payment.refund_requested", func(p *Payment, _ event.PaymentRefundRequested) { p.RefundRequested = true })
	framework.Event(c, "payment.refunded", func(p *Payment, _ event.PaymentRefunded) { p.Refunded = true })

	s := &service{}
	s.psp = framework.NewCall(c, "psp", provider.send, s.record, func(e *framework.Effect) { e.Concurrency = calls })
	framework.OnFailure(c, s.psp, s.giveUp)
	framework.On(c, event.OrderEvents, "order.placed", nil, s.request)
	c.StartAt(event.OrderEvents, "order.placed", time.Time{})
	framework.On(c, event.InventoryEvents, "stock.rejected", nil, func(d *framework.Decider, p Payment, e event.StockRejected) error {
		return s.refund(d, p, e)
	})
	c.StartAt(event.InventoryEvents, "stock.rejected", time.Time{})
	framework.On(c, event.ShippingEvents, "shipment.cancelled", nil, func(d *framework.Decider, p Payment, e event.ShipmentCancelled) error {
		return s.refund(d, p, e)
	})
	c.StartAt(event.ShippingEvents, "shipment.cancelled", time.Time{})

	// Up to version 0.7, the calls followed from a condition. A service that has never had one needs none of this.
	c.RetireCall("psp")
	framework.Backfill(c, "psp", s.resume)
	return c
}

// A service has the handlers, which start the calls to the provider.
type service struct{ psp *framework.Calls[Request] }

func (s *service) request(d *framework.Decider, p Payment, e event.OrderPlaced) error {
	if p.Requested || p.RefundRequested {
		return nil
	}
	requested := event.PaymentRequested{
		OrderID: e.OrderID, PaymentID: e.OrderID, AmountMinor: e.TotalMinor, Currency: e.Currency,
		Method: e.PaymentMethod, Lines: e.Lines, MinorDigits: e.MinorDigits,
	}
	s.startCharge(d, chargeFor(requested))
	return d.Append(requested)
}

func chargeFor(e event.PaymentRequested) Request {
	return Request{AmountMinor: e.AmountMinor, Currency: e.Currency, Method: e.Method, MinorDigits: e.MinorDigits}
}

func (s *service) startCharge(d *framework.Decider, charge Request) {
	charge.Order = d.Stream()
	s.psp.Start(d, charge)
}

// refund requests a refund, also if nothing was charged yet: the event prevents a later charge.
func (s *service) refund(d *framework.Decider, p Payment, cause event.Event) error {
	if p.RefundRequested || p.Declined {
		return nil
	}
	s.startVoid(d, p)
	return d.Append(event.PaymentRefundRequested{OrderID: d.Stream(), Reason: cause.EventType()})
}

// startVoid cancels the charge, because the void would wait behind one that the provider never decides.
func (s *service) startVoid(d *framework.Decider, p Payment) {
	s.psp.CancelAll(d)
	s.psp.Start(d, Request{Order: d.Stream(), Void: true, Captured: p.Captured && p.Charge.AmountMinor > 0})
}

// resume starts the call that a payment waits for after events of version 0.7. An instance of that version may have made
// the call already, or still make it, but with the same key for the provider.
func (s *service) resume(d *framework.Decider, p Payment) error {
	switch {
	case len(s.psp.Pending(d)) > 0:
	case p.awaitsVoid():
		s.startVoid(d, p)
	case p.awaitsCharge():
		s.startCharge(d, p.Charge)
	}
	return nil
}

func (p Payment) awaitsCharge() bool {
	return p.Requested && !p.Captured && !p.Declined && !p.RefundRequested
}

func (p Payment) awaitsVoid() bool { return p.RefundRequested && !p.Refunded }

// record turns the outcome of a call into events.
func (s *service) record(d *framework.Decider, p Payment, r Request, o Outcome) error {
	// A charge may have raced with a refund, whose void gives it back. An instance of version 0.7 records outcomes too.
	if r.Void && !p.awaitsVoid() || !r.Void && !p.awaitsCharge() {
		return s.resume(d, p)
	}
	switch o.Kind {
	case Voided:
		amount, _ := event.FromMinor(o.AmountMinor, p.Charge.Currency, p.Charge.MinorDigits)
		return d.Append(event.PaymentRefunded{OrderID: d.Stream(), AmountMinor: amount, PSPRef: o.Reference})
	case Charged:
		amount, exact := event.FromMinor(o.AmountMinor, p.Charge.Currency, p.Charge.MinorDigits)
		if !exact || amount != p.Charge.AmountMinor {
			return s.declineAndVoid(d, p, CodeAmount)
		}
		return d.Append(event.PaymentCaptured{OrderID: d.Stream(), AmountMinor: amount, PSPRef: o.Reference, Lines: p.Lines})
	case Refused:
		return d.Append(event.PaymentDeclined{OrderID: d.Stream(), Code: o.Code})
	case GivenUp:
		return s.declineAndVoid(d, p, o.Code)
	}
	return fmt.Errorf("%q is not an outcome of a call", o.Kind)
}

// giveUp decides on a call that an operator has given up. The provider may have charged, so the payment is voided.
// Nothing can replace a void, so its refusal raises an alert, and the audit keeps listing the order.
func (s *service) giveUp(d *framework.Decider, p Payment, r Request, _ framework.Failure) error {
	if r.Void && p.awaitsVoid() {
		return framework.Refuse("refund_given_up")
	}
	return s.record(d, p, r, Outcome{Kind: GivenUp, Code: CodeGivenUp})
}

// declineAndVoid declines a payment and requests a refund in one append. If another instance
// records the charge, one of the two appends has a conflict.
func (s *service) declineAndVoid(d *framework.Decider, p Payment, code string) error {
	s.startVoid(d, p)
	declined := event.PaymentDeclined{OrderID: d.Stream(), Code: code}
	return d.Append(declined, event.PaymentRefundRequested{OrderID: d.Stream(), Reason: declined.EventType()})
}
