package payment_test

import (
	"context"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
	"github.com/stela-db/stela/services/payment"
	"github.com/stela-db/stela/services/state"
)

var (
	lines     = []event.Line{{SKU: "A", Quantity: 2, UnitPriceMinor: 1000}}
	placed    = event.OrderPlaced{OrderID: "1", TotalMinor: 2000, Currency: "EUR", PaymentMethod: "card", Lines: lines}
	requested = event.PaymentRequested{OrderID: "1", PaymentID: "1", AmountMinor: 2000, Currency: "EUR", Method: "card", Lines: lines}
	captured  = event.PaymentCaptured{OrderID: "1", AmountMinor: 2000, PSPRef: "r", Lines: lines}
	declined  = event.PaymentDeclined{OrderID: "1", Code: "x"}
	refund    = event.PaymentRefundRequested{OrderID: "1", Reason: "shipment.cancelled"}
	charged   = payment.Charged{AmountMinor: 2000, Reference: "r"}
)

// service returns the service with a provider that has these outcomes. nil forbids the call.
func service(t *testing.T, charge, void payment.Outcome) *framework.Entity[payment.Payment] {
	return payment.New(payment.Provider{
		Charge: func(_ context.Context, key string, r payment.Request) (payment.Outcome, error) {
			if charge == nil || key != "1" || r != (payment.Request{AmountMinor: 2000, Currency: "EUR", Method: "card"}) {
				t.Errorf("unexpected charge %+v with key %q", r, key)
			}
			return charge, nil
		},
		Void: func(_ context.Context, key string) (payment.Outcome, error) {
			if void == nil || key != "1" {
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
			frameworktest.For(t, service(t, nil, nil)).Given("1", c.given...).
				WhenEvent(c.topic, "1", c.in.EventType(), c.in).Then(c.want...).
				WhenEvent(c.topic, "1", c.in.EventType(), c.in).Then()
		})
	}
}

func TestCharge(t *testing.T) {
	for outcome, want := range map[payment.Outcome]any{charged: captured, payment.Refused{Code: "x"}: declined} {
		frameworktest.For(t, service(t, outcome, nil)).Given("1", requested).WhenCalled().Then(want).WhenCalled().Then()
	}
}

// Only a charge of the full amount is captured. Anything else is declined and voided.
func TestTheProviderDidSomethingElse(t *testing.T) {
	for outcome, code := range map[payment.Outcome]string{
		payment.Charged{AmountMinor: 1}:    payment.CodeAmount,
		payment.Charged{AmountMinor: 2001}: payment.CodeAmount,
		payment.Charged{}:                  payment.CodeAmount,
		payment.GivenUp{Code: "x"}:         "x",
	} {
		frameworktest.For(t, service(t, outcome, payment.Voided{})).Given("1", requested).
			WhenCalled().Then(event.PaymentDeclined{OrderID: "1", Code: code}, event.PaymentRefundRequested{OrderID: "1", Reason: "payment.declined"}).
			WhenCalled().Then(event.PaymentRefunded{OrderID: "1"})
	}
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
			frameworktest.For(t, service(t, nil, payment.Voided{AmountMinor: c.amount, Reference: "r"})).
				Given("1", c.given...).Given("1", refund).
				WhenCalled().Then(event.PaymentRefunded{OrderID: "1", AmountMinor: c.amount, PSPRef: "r"}).
				WhenCalled().Then()
		})
	}
}

// A provider that has lost its ledger refunds nothing and reports success.
func TestNothingGivenBack(t *testing.T) {
	const reason = "order 1: the provider refunded nothing and does not know the charge"
	frameworktest.For(t, service(t, nil, payment.Voided{})).Given("1", requested, captured, refund).
		WhenCalled().ThenRefused(reason).WhenCalled().ThenRefused(reason)
}

// chargeDuring returns the draft for the outcome of a charge that was in flight during some events.
func chargeDuring(t *testing.T, outcome payment.Outcome, events ...any) framework.Draft {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	c := service(t, outcome, nil)
	definition := c.Definition()
	database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "payment"})
	check(err)
	defer database.Close()
	core, effect := framework.NewCore(definition, database), definition.Effects[0]
	tx := database.Begin()
	var intents []framework.Intent
	for _, value := range slices.Concat([]any{requested}, events) {
		e, err := c.EventOf(value)
		check(err)
		check(definition.Fold(tx, event.StoredEvent{Stream: "1", ID: "id of " + e.EventType(), Type: e.EventType(), Correlation: "c", Data: e}))
		intents = append(intents, effect.Pending(tx, "", 1)...)
	}
	check(tx.Commit())
	response, err := effect.Call(t.Context(), intents[0])
	check(err)
	draft, err := core.Decide("1", []framework.Input{effect.Input(intents[0], response)}, frameworktest.Start)
	check(err)
	return draft
}

func TestOvertakenOutcomes(t *testing.T) {
	for _, outcome := range []payment.Outcome{charged, payment.Charged{AmountMinor: 1}, payment.Refused{}, payment.GivenUp{}} {
		for _, first := range []any{captured, declined, refund} {
			if draft := chargeDuring(t, outcome, first); len(draft.Events) > 0 {
				t.Errorf("%#v after %T led to %s", outcome, first, draft.Events[0].Type)
			}
		}
	}
}

// Instances of all releases must give an outcome the same id and cause.
func TestIdentityOfAnOutcome(t *testing.T) {
	e := chargeDuring(t, charged).Events[0]
	if e.ID != event.StepID("payment", "payment.captured", "1") || e.Source != "/services/payment" ||
		e.Extension("causationid") != "id of payment.requested" || e.Extension("correlationid") != "c" {
		t.Errorf("got %+v", e)
	}
}
