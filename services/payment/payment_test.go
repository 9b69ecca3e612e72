package payment_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/payment"
	"github.com/stela-db/stela/services/state"
)

var (
	lines     = []event.Line{{SKU: "A", Quantity: 2, UnitPriceMinor: 1000}}
	requested = payment.Payment{Requested: true, AmountMinor: 2000, Currency: "EUR", Method: "card", Lines: lines}
)

func given(change func(*payment.Payment)) payment.Payment {
	p := requested
	change(&p)
	return p
}

func TestDecide(t *testing.T) {
	captured := given(func(p *payment.Payment) { p.Captured = true })
	declined := given(func(p *payment.Payment) { p.Declined = true })
	refunding := given(func(p *payment.Payment) { p.RefundRequested = true })
	refunded := given(func(p *payment.Payment) { p.RefundRequested, p.Refunded = true, true })
	remembered := payment.Payment{RefundRequested: true}

	placed := event.StoredEvent{Data: event.OrderPlaced{OrderID: "1", TotalMinor: 2000, Currency: "EUR", PaymentMethod: "card", Lines: lines}}
	rejected := event.StoredEvent{Type: "stock.rejected", Data: event.StockRejected{OrderID: "1"}}
	cancelled := event.StoredEvent{Type: "shipment.cancelled", Data: event.ShipmentCancelled{OrderID: "1"}}
	charged := event.StoredEvent{Stream: "1", Data: payment.Charged{AmountMinor: 2000, Reference: "r"}}
	refused := event.StoredEvent{Stream: "1", Data: payment.Refused{Code: "x"}}
	voided := event.StoredEvent{Stream: "1", Data: payment.Voided{AmountMinor: 2000, Reference: "r"}}

	for name, c := range map[string]struct {
		payment payment.Payment
		in      event.StoredEvent
		want    event.Event
	}{
		"placed":                            {payment.Payment{}, placed, event.PaymentRequested{OrderID: "1", PaymentID: "1", AmountMinor: 2000, Currency: "EUR", Method: "card", Lines: lines}},
		"placed twice":                      {requested, placed, nil},
		"placed after a refund request":     {remembered, placed, nil},
		"charged":                           {requested, charged, event.PaymentCaptured{OrderID: "1", AmountMinor: 2000, PSPRef: "r", Lines: lines}},
		"charged twice":                     {captured, charged, nil},
		"charged after a refund request":    {refunding, charged, nil},
		"refused":                           {requested, refused, event.PaymentDeclined{OrderID: "1", Code: "x"}},
		"refused twice":                     {declined, refused, nil},
		"refused after charged":             {captured, refused, nil},
		"stock rejected":                    {captured, rejected, event.PaymentRefundRequested{OrderID: "1", Reason: "stock.rejected"}},
		"shipment cancelled":                {captured, cancelled, event.PaymentRefundRequested{OrderID: "1", Reason: "shipment.cancelled"}},
		"cancelled before it was charged":   {requested, cancelled, event.PaymentRefundRequested{OrderID: "1", Reason: "shipment.cancelled"}},
		"cancelled before it was requested": {payment.Payment{}, cancelled, event.PaymentRefundRequested{OrderID: "1", Reason: "shipment.cancelled"}},
		"cancelled twice":                   {refunding, rejected, nil},
		"cancelled after declined":          {declined, cancelled, nil},
		"voided":                            {refunding, voided, event.PaymentRefunded{OrderID: "1", AmountMinor: 2000, PSPRef: "r"}},
		"voided twice":                      {refunded, voided, nil},
	} {
		t.Run(name, func(t *testing.T) {
			want := framework.NoEvents()
			if c.want != nil {
				want = framework.Append(c.want)
			}
			if d := cmp.Diff(want, payment.Decide(c.payment, c.in)); d != "" {
				t.Error(d)
			}
			if payment.Stream(c.in) != "1" {
				t.Errorf("stream %q", payment.Stream(c.in))
			}
		})
	}
}

// Only a charge of the full amount is captured; anything else that the provider did is declined and voided.
func TestTheProviderDidSomethingElse(t *testing.T) {
	for name, c := range map[string]struct {
		payment payment.Payment
		outcome event.Event
		code    string // "" for nothing
	}{
		"less":                    {requested, payment.Charged{AmountMinor: 1}, payment.CodeAmount},
		"more":                    {requested, payment.Charged{AmountMinor: 2001}, payment.CodeAmount},
		"nothing":                 {requested, payment.Charged{}, payment.CodeAmount},
		"refused":                 {requested, payment.GivenUp{Code: "x"}, "x"},
		"refused after charged":   {given(func(p *payment.Payment) { p.Captured = true }), payment.GivenUp{Code: "x"}, ""},
		"refused after refunding": {given(func(p *payment.Payment) { p.RefundRequested = true }), payment.GivenUp{Code: "x"}, ""},
		"less after declined":     {given(func(p *payment.Payment) { p.Declined = true }), payment.Charged{AmountMinor: 1}, ""},
	} {
		want := framework.NoEvents()
		if c.code != "" {
			want = framework.Append(event.PaymentDeclined{OrderID: "1", Code: c.code}, event.PaymentRefundRequested{OrderID: "1", Reason: "payment.declined"})
		}
		if d := cmp.Diff(want, payment.Decide(c.payment, event.StoredEvent{Stream: "1", Data: c.outcome})); d != "" {
			t.Errorf("%s: %s", name, d)
		}
	}
}

// A provider that has lost its ledger refunds nothing and reports success.
func TestNothingGivenBack(t *testing.T) {
	captured := given(func(p *payment.Payment) { p.Captured, p.RefundRequested = true, true })
	voided := func(amount int64) event.StoredEvent {
		return event.StoredEvent{Stream: "1", Data: payment.Voided{AmountMinor: amount, Reference: "r"}}
	}
	if d := payment.Decide(captured, voided(0)); len(d.Events) > 0 || d.Aside == "" {
		t.Errorf("nothing of a captured payment was given back, and %+v follows", d)
	}
	for name, row := range map[string]payment.Payment{
		"never captured": given(func(p *payment.Payment) { p.RefundRequested = true }),
		"free of charge": given(func(p *payment.Payment) { p.Captured, p.RefundRequested, p.AmountMinor = true, true, 0 }),
	} {
		if d := payment.Decide(row, voided(0)); len(d.Events) != 1 {
			t.Errorf("%s: %+v", name, d)
		}
	}
	if d := payment.Decide(captured, voided(1)); len(d.Events) != 1 { // the charged amount, captured by a release that did not compare it
		t.Errorf("%+v", d)
	}
}

// The pending calls are derived from the events alone.
func TestPending(t *testing.T) {
	steps := func(data ...event.Event) string {
		definition := payment.Definition(payment.Provider{}, 1)
		database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "payment"})
		if err != nil {
			t.Fatal(err)
		}
		defer database.Close()
		tx := database.Begin()
		defer tx.Discard()
		for i, d := range data {
			if err := definition.Fold(tx, event.StoredEvent{Stream: "1", Version: int64(i), ID: d.EventType(), Correlation: "c", Data: d}); err != nil {
				t.Fatal(err)
			}
		}
		list := payment.Pendings(tx)
		if len(list) == 0 {
			return ""
		}
		return list[0].Action + " for " + list[0].Cause
	}
	request := event.PaymentRequested{OrderID: "1", AmountMinor: 2000, Currency: "EUR"}
	refund := event.PaymentRefundRequested{OrderID: "1"}
	for _, c := range []struct {
		want   string
		events []event.Event
	}{
		{"charge for payment.requested", []event.Event{request}},
		{"", []event.Event{request, event.PaymentCaptured{OrderID: "1"}}},
		{"", []event.Event{request, event.PaymentDeclined{OrderID: "1"}}},
		{"void for payment.refund_requested", []event.Event{request, refund}},
		{"void for payment.refund_requested", []event.Event{request, event.PaymentCaptured{OrderID: "1"}, refund}},
		{"void for payment.refund_requested", []event.Event{refund}},
		{"", []event.Event{refund, event.PaymentRefunded{OrderID: "1"}}},
		{"", []event.Event{request, event.PaymentCaptured{OrderID: "1"}, refund, event.PaymentRefunded{OrderID: "1"}}},
	} {
		if got := steps(c.events...); got != c.want {
			t.Errorf("%v: pending %q, want %q", c.events, got, c.want)
		}
	}
}
