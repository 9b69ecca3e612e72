package payment_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
	"github.com/stela-db/stela/services/shop/payment"
)

var (
	lines     = []event.Line{{SKU: "A", Quantity: 2, UnitPriceMinor: 1000}}
	placed    = event.OrderPlaced{OrderID: "1", TotalMinor: 2000, Currency: "EUR", PaymentMethod: "card", Lines: lines}
	requested = event.PaymentRequested{OrderID: "1", PaymentID: "1", AmountMinor: 2000, Currency: "EUR", Method: "card", Lines: lines}
	captured  = event.PaymentCaptured{OrderID: "1", AmountMinor: 2000, PSPRef: "r", Lines: lines}
	declined  = event.PaymentDeclined{OrderID: "1", Code: "x"}
	refund    = event.PaymentRefundRequested{OrderID: "1", Reason: "shipment.cancelled"}
	none      payment.Outcome
	charged   = payment.Outcome{Kind: payment.Charged, AmountMinor: 2000, Reference: "r"}
)

// service returns the service with a provider that has these outcomes. none forbids the call.
func service(t *testing.T, charge, void payment.Outcome) *framework.Entity[payment.Payment] {
	return payment.New(payment.Provider{
		Charge: func(_ context.Context, key string, r payment.Request) (payment.Outcome, error) {
			if charge == none || key != "1" || r != (payment.Request{Order: "1", AmountMinor: 2000, Currency: "EUR", Method: "card"}) {
				t.Errorf("unexpected charge %+v with key %q", r, key)
			}
			return charge, nil
		},
		Void: func(_ context.Context, key string) (payment.Outcome, error) {
			if void == none || key != "1" {
				t.Errorf("unexpected void with key %q", key)
			}
			return void, nil
		},
	}, 1)
}

func TestReactions(t *testing.T) {
	cancelled := event.ShipmentCancelled{OrderID: "1"}
	for name, c := range map[string]struct {
		given []any
		topic string
		in    event.Event
		want  []any
	}{
		"placed":                      {nil, event.OrderEvents, placed, []any{requested}},
		"placed after cancelled":      {[]any{refund}, event.OrderEvents, placed, nil},
		"cancelled":                   {[]any{requested, captured}, event.ShippingEvents, cancelled, []any{refund}},
		"cancelled before the charge": {[]any{requested}, event.ShippingEvents, cancelled, []any{refund}},
		"cancelled before placed":     {nil, event.ShippingEvents, cancelled, []any{refund}},
		"cancelled after declined":    {[]any{requested, declined}, event.ShippingEvents, cancelled, nil},
		"stock rejected": {
			[]any{requested, captured},
			event.InventoryEvents,
			event.StockRejected{OrderID: "1"},
			[]any{event.PaymentRefundRequested{OrderID: "1", Reason: "stock.rejected"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			frameworktest.For(t, service(t, none, none)).Given("1", c.given...).
				WhenEvent(c.topic, "1", c.in.EventType(), c.in).Then(c.want...).
				WhenEvent(c.topic, "1", c.in.EventType(), c.in).Then()
		})
	}
}

// ordered returns a case with a pending charge.
func ordered(t *testing.T, charge, void payment.Outcome) *frameworktest.Case {
	t.Helper()
	return frameworktest.For(t, service(t, charge, void)).WhenEvent(event.OrderEvents, "1", "order.placed", placed)
}

func cancel(test *frameworktest.Case) *frameworktest.Case {
	return test.WhenEvent(event.ShippingEvents, "1", "shipment.cancelled", event.ShipmentCancelled{OrderID: "1"})
}

func TestCharge(t *testing.T) {
	for outcome, want := range map[payment.Outcome]any{charged: captured, {Kind: payment.Refused, Code: "x"}: declined} {
		ordered(t, outcome, none).WhenCalled().Then(want).WhenCalled().Then()
	}
}

// Only a charge of the full amount is captured. Anything else is declined and voided.
func TestTheProviderDidSomethingElse(t *testing.T) {
	for outcome, code := range map[payment.Outcome]string{
		{Kind: payment.Charged, AmountMinor: 1}:    payment.CodeAmount,
		{Kind: payment.Charged, AmountMinor: 2001}: payment.CodeAmount,
		{Kind: payment.Charged}:                    payment.CodeAmount,
		{Kind: payment.GivenUp, Code: "x"}:         "x",
	} {
		ordered(t, outcome, payment.Outcome{Kind: payment.Voided}).
			WhenCalled().Then(event.PaymentDeclined{OrderID: "1", Code: code}, event.PaymentRefundRequested{OrderID: "1", Reason: "payment.declined"}).
			WhenCalled().Then(event.PaymentRefunded{OrderID: "1"})
	}
}

func TestCallsThatAreGivenUp(t *testing.T) {
	failure := framework.Permanent(errors.New("closed for good"))
	provider := payment.Provider{
		Charge: func(context.Context, string, payment.Request) (payment.Outcome, error) { return none, failure },
		Void:   func(context.Context, string) (payment.Outcome, error) { return none, failure },
	}
	frameworktest.For(t, payment.New(provider, 1)).WhenEvent(event.OrderEvents, "1", "order.placed", placed).
		WhenCalled().Then(event.PaymentDeclined{OrderID: "1", Code: payment.CodeGivenUp}, event.PaymentRefundRequested{OrderID: "1", Reason: "payment.declined"}).
		WhenCalled().ThenRefused("refund_given_up").ThenCalls("1", "psp")
}

func TestVoid(t *testing.T) {
	for name, c := range map[string]struct {
		given  []any
		amount int64
	}{
		"captured":        {[]any{requested, captured}, 2000},
		"another amount":  {[]any{requested, captured}, 1},
		"late charge":     {[]any{requested}, 2000},
		"never charged":   {[]any{requested}, 0},
		"never requested": {nil, 0},
		"free of charge":  {[]any{event.PaymentRequested{Currency: "EUR"}, captured}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			cancel(frameworktest.For(t, service(t, none, payment.Outcome{Kind: payment.Voided, AmountMinor: c.amount, Reference: "r"})).Given("1", c.given...)).
				WhenCalled().Then(event.PaymentRefunded{OrderID: "1", AmountMinor: c.amount, PSPRef: "r"}).
				WhenCalled().Then()
		})
	}
}

// A provider that has lost its ledger refunds nothing and reports success.
func TestNothingGivenBack(t *testing.T) {
	const reason = "order 1: the provider refunded nothing and does not know the charge"
	cancel(ordered(t, charged, payment.Outcome{Kind: payment.Voided}).WhenCalled()).
		WhenCalled().ThenFails(reason).WhenCalled().ThenFails(reason).
		ThenCalls("1", "psp", payment.Request{Order: "1", Void: true, Captured: true})
}

func TestRefundDoesNotWaitForTheCharge(t *testing.T) {
	cancel(ordered(t, none, payment.Outcome{Kind: payment.Voided})).WhenCalled().Then(event.PaymentRefunded{OrderID: "1"}).ThenCalls("1", "psp")
}

func TestOvertakenOutcomes(t *testing.T) {
	for _, outcome := range []payment.Outcome{charged, {Kind: payment.Charged, AmountMinor: 1}, {Kind: payment.Refused}, {Kind: payment.GivenUp}} {
		cancel(ordered(t, outcome, none).WhenSent()).WhenResponded().Then().ThenCalls("1", "psp", payment.Request{Order: "1", Void: true})
		// An instance of version 0.7 appends these events without ending the call.
		for _, first := range []any{captured, declined, refund} {
			ordered(t, outcome, none).WhenSent().Given("1", first).WhenResponded().Then()
		}
	}
	cancel(ordered(t, none, payment.Outcome{Kind: payment.Voided})).Given("1", event.PaymentRefunded{}).WhenCalled().Then().ThenCalls("1", "psp")
}

func TestCallsOfStoredPayments(t *testing.T) {
	for name, c := range map[string]struct{ given, calls []any }{
		"requested":           {[]any{requested}, []any{payment.Request{Order: "1", AmountMinor: 2000, Currency: "EUR", Method: "card"}}},
		"captured":            {[]any{requested, captured}, nil},
		"declined":            {[]any{requested, declined}, nil},
		"given up":            {[]any{requested, declined, refund}, []any{payment.Request{Order: "1", Void: true}}},
		"refund of a capture": {[]any{requested, captured, refund}, []any{payment.Request{Order: "1", Void: true, Captured: true}}},
		"refunded":            {[]any{requested, refund, event.PaymentRefunded{}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			frameworktest.For(t, service(t, none, none)).Given("1", c.given...).WhenBackfilled().Then().ThenCalls("1", "psp", c.calls...)
		})
	}
}

// An instance of version 0.7 requests a refund during a charge, and exits before it has made the call.
func TestRefundOfAnOlderInstance(t *testing.T) {
	ordered(t, charged, payment.Outcome{Kind: payment.Voided, AmountMinor: 2000}).Given("1", refund).
		WhenCalled().Then().WhenCalled().Then(event.PaymentRefunded{OrderID: "1", AmountMinor: 2000})
}
