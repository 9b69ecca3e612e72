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
// State: table "payment", a row per order; table "pending", a row per call to make. Everything but the calls is pure.
package payment

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

// A Payment is the row of one order's payment.
type Payment struct {
	Requested       bool         `json:"requested,omitempty"`
	Captured        bool         `json:"captured,omitempty"`
	Declined        bool         `json:"declined,omitempty"`
	RefundRequested bool         `json:"refundRequested,omitempty"`
	Refunded        bool         `json:"refunded,omitempty"`
	AmountMinor     int64        `json:"amountMinor"`
	RefundedMinor   int64        `json:"refundedMinor,omitempty"`
	Currency        string       `json:"currency,omitempty"`
	Method          string       `json:"method,omitempty"`
	PSPRef          string       `json:"pspRef,omitempty"`
	Lines           []event.Line `json:"lines,omitempty"`
	MinorDigits     *int         `json:"minorDigits,omitempty"` // as in payment.requested
}

// Actions of the provider.
const (
	ActionCharge = "charge"
	ActionVoid   = "void"
)

// Pending is a call without an outcome yet.
type Pending struct {
	Action      string `json:"action"`
	AmountMinor int64  `json:"amountMinor,omitempty"`
	Currency    string `json:"currency,omitempty"`
	Method      string `json:"method,omitempty"`
	Cause       string `json:"cause"` // id of the event that caused the call
	Correlation string `json:"correlation"`
	TraceParent string `json:"traceParent,omitempty"`
	MinorDigits *int   `json:"minorDigits,omitempty"`
}

var (
	payments = state.NewTable[Payment]("payment")
	pending  = state.NewTable[Pending]("pending")
)

// Charged, Refused, GivenUp and Voided are the outcomes of calls. Decide turns them into events.
type (
	// Charged says that the provider has charged, now or earlier. Amounts of outcomes are in minor units according to
	// ISO 4217.
	Charged struct {
		AmountMinor int64
		Reference   string
	}
	// Refused says that the provider has not charged and never will.
	Refused struct{ Code string }
	// GivenUp says that the provider declined, or charged another amount, and may have charged or still charge: the
	// payment is declined and voided.
	GivenUp struct{ Code string }
	// Voided says that the provider refunded AmountMinor (0: it had not charged) and will not charge this key any more.
	Voided struct {
		AmountMinor int64
		Reference   string
	}
)

// EventType implements event.Event.
func (Charged) EventType() string { return "psp.charged" }

// EventType implements event.Event.
func (Refused) EventType() string { return "psp.refused" }

// EventType implements event.Event.
func (GivenUp) EventType() string { return "psp.given_up" }

// EventType implements event.Event.
func (Voided) EventType() string { return "psp.voided" }

// A Provider charges and voids. Calls are idempotent by key. After an error the outcome is unknown.
type Provider struct {
	Charge func(ctx context.Context, key string, p Pending) (event.Event, error) // Charged, Refused or GivenUp
	Void   func(ctx context.Context, key string) (event.Event, error)            // Voided
}

// DefaultCalls is the default limit of an instance's calls in flight. A call without a response
// counts until it times out.
const DefaultCalls = 64

// callsPerSecond is so high that the limit of calls in flight is what protects the provider.
const callsPerSecond = 100_000

// Definition returns the service. Without a provider it can fold and decide, but makes no calls.
func Definition(provider Provider, calls int) framework.Definition {
	definition := framework.Definition{
		Name:   event.Payment,
		Topic:  event.PaymentEvents,
		Inputs: []string{event.OrderEvents, event.InventoryEvents, event.ShippingEvents},
		// The stream of a warehouse has only one relevant event per order.
		Unordered: []string{event.InventoryEvents},
		Fold:      fold,
		Erase: func(tx *state.Tx, _, id string) {
			payments.Delete(tx, id)
			pending.Delete(tx, id)
		},
		Stream: Stream,
		Decide: func(tx *state.Tx, in event.StoredEvent) framework.Decision {
			row, _ := payments.Get(tx, Stream(in))
			return Decide(row, in)
		},
	}
	if provider.Charge != nil {
		definition.Effects = []framework.Effect{{Name: "psp", Pending: intents, Call: provider.call, Concurrency: calls, Rate: callsPerSecond}}
	}
	return definition
}

func (p Provider) call(ctx context.Context, intent framework.Intent) (event.Event, error) {
	row, ok := intent.Row.(Pending)
	if !ok {
		panic("BUG: payment: intent without a pending row")
	}
	if row.Action == ActionVoid {
		return p.Void(ctx, intent.Stream)
	}
	return p.Charge(ctx, intent.Stream, row)
}

// intents returns the calls to make.
func intents(tx *state.Tx, after string, limit int) []framework.Intent {
	var list []framework.Intent
	rows := pending.Scan(tx)
	if after != "" {
		rows = pending.ScanAfter(tx, nil, []string{after})
	}
	for key, row := range rows {
		if len(list) == limit {
			break
		}
		list = append(list, framework.Intent{
			Stream: key[0], Row: row,
			Cause: event.StoredEvent{ID: row.Cause, Correlation: row.Correlation, TraceParent: row.TraceParent},
		})
	}
	return list
}

// Stream returns the order that an input concerns.
func Stream(in event.StoredEvent) string {
	switch e := in.Data.(type) {
	case event.OrderPlaced:
		return e.OrderID
	case event.StockRejected:
		return e.OrderID
	case event.ShipmentCancelled:
		return e.OrderID
	case Charged, Refused, GivenUp, Voided:
		return in.Stream
	}
	return ""
}

// Decide returns the decision on an input.
func Decide(p Payment, in event.StoredEvent) framework.Decision {
	switch e := in.Data.(type) {
	case event.OrderPlaced:
		if p.Requested || p.RefundRequested {
			return framework.NoEvents()
		}
		return framework.Append(event.PaymentRequested{
			OrderID: e.OrderID, PaymentID: e.OrderID, AmountMinor: e.TotalMinor, Currency: e.Currency, Method: e.PaymentMethod, Lines: e.Lines,
			MinorDigits: e.MinorDigits,
		})
	case event.StockRejected:
		return refund(p, e.OrderID, in.Type)
	case event.ShipmentCancelled:
		return refund(p, e.OrderID, in.Type)
	case Charged:
		// If a refund was requested, the charge is not recorded: void refunds it.
		if p.Captured || p.Declined || p.RefundRequested {
			return framework.NoEvents()
		}
		if amount, exact := event.FromMinor(e.AmountMinor, p.Currency, p.MinorDigits); !exact || amount != p.AmountMinor {
			return declineAfterRetries(in.Stream, CodeAmount)
		}
		return framework.Append(event.PaymentCaptured{OrderID: in.Stream, AmountMinor: p.AmountMinor, PSPRef: e.Reference, Lines: p.Lines})
	case Refused:
		if p.Captured || p.Declined || p.RefundRequested {
			return framework.NoEvents()
		}
		return framework.Append(event.PaymentDeclined{OrderID: in.Stream, Code: e.Code})
	case GivenUp:
		if p.Captured || p.Declined || p.RefundRequested {
			return framework.NoEvents()
		}
		return declineAfterRetries(in.Stream, e.Code)
	case Voided:
		if p.Refunded {
			return framework.NoEvents()
		}
		if p.Captured && p.AmountMinor > 0 && e.AmountMinor == 0 { // retried until the provider finds the charge
			return framework.Reject("order " + in.Stream + ": the provider refunded nothing and does not know the charge")
		}
		amount, _ := event.FromMinor(e.AmountMinor, p.Currency, p.MinorDigits)
		return framework.Append(event.PaymentRefunded{OrderID: in.Stream, AmountMinor: amount, PSPRef: e.Reference})
	}
	return framework.NoEvents()
}

// CodeAmount is the code of a payment for which the provider charged another amount.
const CodeAmount = "charged_another_amount"

// declineAfterRetries declines a payment and requests a refund, in one append: if another instance records the charge,
// one of the two appends has a conflict.
func declineAfterRetries(order, code string) framework.Decision {
	declined := event.PaymentDeclined{OrderID: order, Code: code}
	return framework.Append(declined, event.PaymentRefundRequested{OrderID: order, Reason: declined.EventType()})
}

// refund requests a refund, also if nothing was charged yet: the event prevents a later charge.
func refund(p Payment, order, reason string) framework.Decision {
	if p.RefundRequested || p.Declined {
		return framework.NoEvents()
	}
	return framework.Append(event.PaymentRefundRequested{OrderID: order, Reason: reason})
}

func fold(tx *state.Tx, e event.StoredEvent) error {
	row, _ := payments.Get(tx, e.Stream)
	row, err := Fold(row, e.Data)
	if err != nil {
		return err
	}
	payments.Put(tx, row, e.Stream)
	call := Pending{Cause: e.ID, Correlation: e.Correlation, TraceParent: e.TraceParent}
	switch {
	case row.RefundRequested && !row.Refunded:
		if _, refund := e.Data.(event.PaymentRefundRequested); refund {
			call.Action = ActionVoid
			pending.Put(tx, call, e.Stream)
		}
	case row.Requested && !row.Captured && !row.Declined && !row.Refunded:
		if _, request := e.Data.(event.PaymentRequested); request {
			call.Action, call.AmountMinor, call.Currency, call.Method = ActionCharge, row.AmountMinor, row.Currency, row.Method
			call.MinorDigits = row.MinorDigits
			pending.Put(tx, call, e.Stream)
		}
	default:
		pending.Delete(tx, e.Stream)
	}
	return nil
}

// Fold returns the payment after an event of its stream.
func Fold(p Payment, data event.Event) (Payment, error) {
	switch e := data.(type) {
	case event.PaymentRequested:
		p.Requested = true
		p.AmountMinor, p.Currency, p.Method, p.Lines, p.MinorDigits = e.AmountMinor, e.Currency, e.Method, e.Lines, e.MinorDigits
	case event.PaymentCaptured:
		p.Captured, p.PSPRef = true, e.PSPRef
	case event.PaymentDeclined:
		p.Declined = true
	case event.PaymentRefundRequested:
		p.RefundRequested = true
	case event.PaymentRefunded:
		p.Refunded, p.RefundedMinor = true, e.AmountMinor
	default:
		return p, fmt.Errorf("%s is not an event of a payment", data.EventType())
	}
	return p, nil
}

// Pendings returns the calls to make, ordered by stream.
func Pendings(tx *state.Tx) []Pending {
	var list []Pending
	for _, row := range pending.Scan(tx) {
		list = append(list, row)
	}
	return list
}
