package order

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/frameworktest"
)

var catalogue = Catalogue{Currency: "EUR", Prices: map[string]int64{"A": 1000, "B": 2500, "GOLD": 2e13}}

func start(t *testing.T) *frameworktest.Case {
	return frameworktest.For(t, New(catalogue, time.Minute))
}

func lines(n int, line event.RequestedLine) []event.RequestedLine {
	list := make([]event.RequestedLine, n)
	for i := range list {
		list[i] = line
	}
	return list
}

func TestSubmitted(t *testing.T) {
	price := func(p int64) *int64 { return &p }
	base := event.OrderSubmitted{OrderID: "1", CustomerID: "c", Currency: "EUR", ShipTo: json.RawMessage(`{}`), PaymentMethod: "card"}
	placed := event.OrderPlaced{OrderID: "1", CustomerID: "c", Currency: "EUR", ShipTo: json.RawMessage(`{}`), PaymentMethod: "card"}
	for name, c := range map[string]struct {
		lines    []event.RequestedLine
		currency string
		want     event.Event // rejections are compared by code
	}{
		"one line": {
			lines: []event.RequestedLine{{SKU: "A", Quantity: 2}},
			want:  with(placed, 2000, event.Line{SKU: "A", Quantity: 2, UnitPriceMinor: 1000}),
		},
		"two lines and the price the customer saw": {
			lines: []event.RequestedLine{{SKU: "A", Quantity: 2, UnitPriceMinor: price(1000)}, {SKU: "B", Quantity: 1}},
			want:  with(placed, 4500, event.Line{SKU: "A", Quantity: 2, UnitPriceMinor: 1000}, event.Line{SKU: "B", Quantity: 1, UnitPriceMinor: 2500}),
		},
		"no lines":            {want: event.OrderRejected{Code: CodeNoLines}},
		"too many lines":      {lines: lines(101, event.RequestedLine{SKU: "A", Quantity: 1}), want: event.OrderRejected{Code: CodeTooManyLines}},
		"no pieces":           {lines: []event.RequestedLine{{SKU: "A"}}, want: event.OrderRejected{Code: CodeQuantity}},
		"minus one piece":     {lines: []event.RequestedLine{{SKU: "A", Quantity: -1}}, want: event.OrderRejected{Code: CodeQuantity}},
		"too many pieces":     {lines: []event.RequestedLine{{SKU: "A", Quantity: 1001}}, want: event.OrderRejected{Code: CodeQuantity}},
		"unknown article":     {lines: []event.RequestedLine{{SKU: "Z", Quantity: 1}}, want: event.OrderRejected{Code: CodeUnknownSKU}},
		"another price":       {lines: []event.RequestedLine{{SKU: "A", Quantity: 1, UnitPriceMinor: price(999)}}, want: event.OrderRejected{Code: CodePrice}},
		"another currency":    {lines: []event.RequestedLine{{SKU: "A", Quantity: 1}}, currency: "USD", want: event.OrderRejected{Code: CodeCurrency}},
		"more than can be":    {lines: []event.RequestedLine{{SKU: "GOLD", Quantity: 1000}}, want: event.OrderRejected{Code: CodeTotal}},
		"custom by the front": {lines: []event.RequestedLine{{SKU: event.CustomSKU, Quantity: 1}}, want: event.OrderRejected{Code: CodeUnknownSKU}},
	} {
		t.Run(name, func(t *testing.T) {
			e := base
			e.Lines = c.lines
			if c.currency != "" {
				e.Currency = c.currency
			}
			got := Price(catalogue, e)
			start(t).WhenEvent(event.OrderCommands, "1", "order.submitted", e).Then(got).
				WhenEvent(event.OrderCommands, "1", "order.submitted", e).Then()
			if r, ok := got.(event.OrderRejected); ok {
				if r.Detail == "" || r.OrderID != "1" {
					t.Errorf("rejection %+v", r)
				}
				got = event.OrderRejected{Code: r.Code}
			}
			if d := cmp.Diff(c.want, got); d != "" {
				t.Error(d)
			}
		})
	}
}

func with(placed event.OrderPlaced, total int64, lines ...event.Line) event.Event {
	placed.TotalMinor, placed.Lines = total, lines
	return placed
}

func TestSubmittedWithAnImpossibleID(t *testing.T) {
	start(t).WhenEvent(event.OrderCommands, "1", "order.submitted", event.OrderSubmitted{OrderID: "a/b"}).
		ThenRefused(`order id "a/b": expected 1 to 64 letters, digits, dots, dashes and underscores`)
}

func TestAddressIsNotKept(t *testing.T) {
	start(t).Given("1", event.OrderPlaced{ShipTo: json.RawMessage(`"home"`)}).ThenState("1", Order{Placed: true, PlacedAt: frameworktest.Start})
}

func TestRejectedOrderIsNotCancelled(t *testing.T) {
	start(t).Given("1", event.OrderRejected{}).
		WhenEvent(event.OrderCommands, "1", "order.cancel", event.OrderCancel{OrderID: "1"}).Then().
		WhenTimePasses(time.Hour).Then()
}

func TestPaymentTimeout(t *testing.T) {
	submit := func(test *frameworktest.Case, id string) *frameworktest.Case {
		return test.WhenEvent(event.OrderCommands, id, "order.submitted", event.OrderSubmitted{
			OrderID: id, Currency: "EUR", Lines: []event.RequestedLine{{SKU: "A", Quantity: 1}},
		})
	}
	test := submit(start(t), "1").WhenEvent(event.OrderEvents, "", "", []byte(`{"orderId":"2","total":5}`))
	for _, c := range []struct {
		topic string
		in    event.Event
	}{
		{event.PaymentEvents, event.PaymentCaptured{OrderID: "paid"}},
		{event.PaymentEvents, event.PaymentDeclined{OrderID: "declined"}},
		{event.OrderCommands, event.OrderCancel{OrderID: "cancelled"}},
		{event.ShippingEvents, event.ShipmentDispatched{OrderID: "shipped"}},
	} {
		id := reflect.ValueOf(c.in).FieldByName("OrderID").String()
		submit(test, id).WhenEvent(c.topic, id, c.in.EventType(), c.in).ThenTimers(id, "unpaid")
	}
	submit(test.Given("early", event.OrderCancelRequested{}), "early").ThenTimers("early", "unpaid")
	submit(test, "paid-by-0.7").Given("paid-by-0.7", event.OrderPaid{})
	test.WhenTimePasses(time.Minute-1).Then().
		WhenTimePasses(1).Then(event.OrderCancelRequested{OrderID: "1", Reason: "payment_timeout"}, event.OrderCancelRequested{OrderID: "2", Reason: "payment_timeout"}).
		WhenTimePasses(time.Hour).Then()
}

func TestTimeoutOfAStoredOrder(t *testing.T) {
	start(t).Given("1", event.OrderPlaced{}).Given("paid", event.OrderPlaced{}, event.OrderPaid{}).Given("rejected", event.OrderRejected{}).
		At(frameworktest.Start.Add(40*time.Second)).WhenBackfilled().Then().
		ThenTimers("1", "unpaid", frameworktest.Start.Add(time.Minute)).ThenTimers("paid", "unpaid").ThenTimers("rejected", "unpaid").
		WhenTimePasses(20 * time.Second).Then(event.OrderCancelRequested{OrderID: "1", Reason: "payment_timeout"})
}

// Each input is recorded once.
func TestFacts(t *testing.T) {
	before := event.OrderPlaced{CustomerID: "c", TotalMinor: 2000}
	for _, c := range []struct {
		topic string
		in    event.Event
		want  event.Event
	}{
		{event.OrderCommands, event.OrderCancel{OrderID: "1", Reason: "r"}, event.OrderCancelRequested{OrderID: "1", Reason: "r"}},
		{event.PaymentEvents, event.PaymentCaptured{OrderID: "1", AmountMinor: 2000}, event.OrderPaid{OrderID: "1", PaymentID: "1", AmountMinor: 2000}},
		{event.PaymentEvents, event.PaymentDeclined{OrderID: "1", Code: "x"}, event.OrderDeclined{OrderID: "1", Code: "x"}},
		{event.PaymentEvents, event.PaymentRefunded{OrderID: "1", AmountMinor: 2000}, event.OrderRefunded{OrderID: "1", AmountMinor: 2000}},
		{event.InventoryEvents, event.StockReserved{OrderID: "1"}, event.OrderStockConfirmed{OrderID: "1", Warehouse: "wh-1"}},
		{event.InventoryEvents, event.StockRejected{OrderID: "1", Missing: []event.Shortage{{SKU: "A"}}}, event.OrderStockRejected{OrderID: "1", Missing: []event.Shortage{{SKU: "A"}}}},
		{event.ShippingEvents, event.ShipmentDispatched{OrderID: "1", ShipmentID: "s", TrackingNo: "t"}, event.OrderShipped{OrderID: "1", ShipmentID: "s", TrackingNo: "t", CustomerID: "c", TotalMinor: 2000}},
		{event.ShippingEvents, event.ShipmentCancelled{OrderID: "1", Reason: "r"}, event.OrderCancelled{OrderID: "1", Reason: "r"}},
		{event.ShippingEvents, event.ShipmentCancelRefused{OrderID: "1"}, event.OrderCancelRefused{OrderID: "1"}},
	} {
		start(t).Given("1", before).
			WhenEvent(c.topic, "wh-1", c.in.EventType(), c.in).Then(c.want).
			WhenEvent(c.topic, "1", c.in.EventType(), c.in).Then()
		// This also works if the order is not known yet, since inputs arrive in any order.
		if shipped, ok := c.want.(event.OrderShipped); ok {
			shipped.CustomerID, shipped.TotalMinor = "", 0
			c.want = shipped
		}
		start(t).WhenEvent(c.topic, "wh-1", c.in.EventType(), c.in).Then(c.want)
	}
	start(t).WhenEvent(event.PaymentEvents, "1", "payment.requested", event.PaymentRequested{OrderID: "1"}).Then().
		WhenEvent(event.OrderEvents, "1", "order.placed", before).Then().
		WhenEvent(event.PaymentEvents, "1", "payment.disputed", nil).ThenFails("does not know payment.disputed")
}

func TestIntake(t *testing.T) {
	foreign := func(value string) event.StoredEvent {
		return event.StoredEvent{Topic: event.OrderEvents, Foreign: true, ID: "place", Value: []byte(value)}
	}
	placed := func(id string, total int64, currency, customer string) event.Event {
		return event.OrderPlaced{OrderID: id, CustomerID: customer, TotalMinor: total, Currency: currency, Lines: []event.Line{{SKU: "CUSTOM", Quantity: 1, UnitPriceMinor: total}}}
	}
	for _, c := range []struct {
		value  string
		stream string
		want   event.Event
		aside  string
	}{
		// The producer of the article, with JSON.stringify: 129.00 becomes 129.
		{`{"orderId":"9827","total":129,"status":"CREATED"}`, "9827", placed("9827", 12900, "EUR", "foreign"), ""},
		{`{"orderId":"9827","total":129.00,"status":"CREATED"}`, "9827", placed("9827", 12900, "EUR", "foreign"), ""},
		{`{"orderId":9827,"total":"129.05"}`, "9827", placed("9827", 12905, "EUR", "foreign"), ""},
		{`{"orderId":"x","total":1e3,"currency":"JPY","customerId":"c","more":[1]}`, "x", placed("x", 1000, "JPY", "c"), ""},
		{``, "place", nil, "json"},
		{`{`, "place", nil, "json"},
		{`null`, "place", nil, "orderId"},
		{`"text"`, "place", nil, "json"},
		{`{} {}`, "place", nil, "more data after"},
		{`{"total":1}`, "place", nil, "orderId"},
		{`{"orderId":null,"total":1}`, "place", nil, "orderId"},
		{`{"orderId":true,"total":1}`, "place", nil, "orderId"},
		{`{"orderId":9827.5,"total":1}`, "place", nil, "orderId"},
		{`{"orderId":"a b","total":1}`, "place", nil, "orderId"},
		{`{"orderId":"1"}`, "place", nil, "no total"},
		{`{"orderId":"1","total":1,"customerId":"Ren` + "\xe9" + `e"}`, "place", nil, "not UTF-8"},
		{`{"orderId":"1","total":1,"customerId":"\ud83d"}`, "place", nil, "surrogate"},
		{"\ufeff" + `{"orderId":"1","total":1}`, "place", nil, "byte-order mark"},
		{`{"orderId":"1","total":0}`, "place", nil, "total is 0"},
		{`{"orderId":"1","total":-5}`, "place", nil, "total"},
		{`{"orderId":"1","total":1.005}`, "place", nil, "fractions"},
		{`{"orderId":"1","total":1e999}`, "place", nil, "total"},
		{`{"orderId":"1","total":[]}`, "place", nil, "json"},
		{`{"orderId":"1","total":1,"status":"PAID"}`, "place", nil, "status"},
		{`{"orderId":"1","total":1,"currency":"Euro"}`, "place", nil, "currency"},
	} {
		in := foreign(c.value)
		if s := foreignStream(in); s != c.stream {
			t.Errorf("%s: stream %q, want %q", c.value, s, c.stream)
		}
		test := start(t).WhenEvent(event.OrderEvents, "", "", in.Value)
		if c.want != nil {
			test.Then(c.want)
			continue
		}
		_, err := parseForeign(in.Value)
		if err == nil || !strings.Contains(err.Error(), c.aside) {
			t.Fatalf("%s: got %v, want it rejected for %q", c.value, err, c.aside)
		}
		test.ThenRefused(err.Error())
	}
}

func TestIntakeOfAnOrderThatIsThere(t *testing.T) {
	start(t).Given("1", event.OrderPlaced{CustomerID: "foreign", TotalMinor: 500, Currency: "EUR"}).
		WhenEvent(event.OrderEvents, "", "", []byte(`{"orderId":"1","total":5}`)).Then().
		WhenEvent(event.OrderEvents, "", "", []byte(`{"orderId":"1","total":5.01}`)).ThenRefused("order 1 already exists with another total").
		WhenEvent(event.OrderEvents, "", "", []byte(`{"orderId":"1","total":5,"customerId":"bob"}`)).ThenRefused("order 1 already exists for another customer")
}

func TestIntakeElsewhere(t *testing.T) {
	value := []byte(`{"orderId":"1","total":5}`)
	from := func(topic, eventType string) client.Record {
		return client.Record{Topic: topic, Key: []byte("1"), Value: value, Headers: []client.Header{
			{Name: event.HeaderType, Value: []byte(eventType)}, {Name: event.HeaderSource, Value: []byte("/services/other")},
		}}
	}
	start(t).WhenEvent(event.OrderCommands, "", "", value).ThenRefused("only /services/gateway writes order-commands").
		WhenRecord(from(event.OrderEvents, "order.placed")).ThenRefused("event order.placed of /services/other: only /services/order writes events here").
		WhenRecord(from(event.PaymentEvents, "payment.captured")).Then()
}

func FuzzIntake(f *testing.F) {
	for _, seed := range []string{`{"orderId":"9827","total":129.00,"status":"CREATED"}`, `{"orderId":1,"total":"1"}`, `{"orderId":"1","total":1e-9}`, `[`, `{"total":{"a":1}}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		in := event.StoredEvent{Topic: event.OrderEvents, Foreign: true, ID: "place", Value: value}
		o, err := parseForeign(value)
		if err == nil && (!event.IsOrderID(o.id) || o.id != foreignStream(in) || o.totalMinor < 1 || o.totalMinor > event.MaxMinor) {
			t.Fatalf("%q became %+v", value, o)
		}
	})
}

// A submission with the id of another order is rejected; the original one is not.
func TestSubmittedUnderATakenID(t *testing.T) {
	price := func(p int64) *int64 { return &p }
	requested := func(change func(*event.OrderSubmitted)) event.OrderSubmitted {
		e := event.OrderSubmitted{
			OrderID: "1", CustomerID: "c", Currency: "EUR", ShipTo: json.RawMessage(`{}`), PaymentMethod: "card",
			Lines: []event.RequestedLine{{SKU: "A", Quantity: 2}, {SKU: "B", Quantity: 1, UnitPriceMinor: price(2500)}},
		}
		change(&e)
		return e
	}
	same := requested(func(*event.OrderSubmitted) {})
	placed := Price(catalogue, same)
	same.ShipTo = json.RawMessage(`"encrypted once more"`)
	start(t).Given("1", placed).WhenEvent(event.OrderCommands, "1", "order.submitted", same).Then()
	for name, change := range map[string]func(*event.OrderSubmitted){
		"customer": func(e *event.OrderSubmitted) { e.CustomerID = "d" },
		"method":   func(e *event.OrderSubmitted) { e.PaymentMethod = "cash" },
		"quantity": func(e *event.OrderSubmitted) { e.Lines[0].Quantity = 1 },
		"article":  func(e *event.OrderSubmitted) { e.Lines[0].SKU = "B" },
		"price":    func(e *event.OrderSubmitted) { e.Lines[1].UnitPriceMinor = price(1) },
		"fewer":    func(e *event.OrderSubmitted) { e.Lines = e.Lines[:1] },
	} {
		t.Run(name, func(t *testing.T) {
			start(t).Given("1", placed).WhenEvent(event.OrderCommands, "1", "order.submitted", requested(change)).
				Then(event.IDTaken("1"))
		})
	}
}
