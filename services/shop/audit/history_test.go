package audit_test

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/audit"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// An entry is a record of a history. Tests find it by its name, "ORDER/TYPE", which is also its id.
type entry struct {
	name, topic, key string
	partition        int32
	headers          map[string]string
	value            []byte
	ledger           audit.Ledger // as it was when the record was appended
}

// A history is a log in the order in which it was written, and a ledger.
type history struct {
	t       *testing.T
	entries []*entry
	ledger  audit.Ledger
	// cuts has the results of the next calls of EndOffsets. Without any, the whole log is visible.
	cuts     []client.Offsets
	restores []client.Restore
}

// newHistory returns a correct history with an order of each kind.
func newHistory(t *testing.T) *history {
	h := &history{t: t, ledger: audit.Ledger{}}
	h.add("wh", "request", event.StockReceived{SKU: "A", Quantity: 5, Reference: "opening"})
	h.add("wh", "request", event.StockAdjusted{SKU: "A", Delta: -1, Reference: "count"}).headers["ce_causationorigin"] = "command"

	h.capture("shipped", h.place("shipped", 2))
	h.ship("shipped", "A", 2)
	h.requestCancel("shipped")
	h.add("shipped", "order.cancel_requested", event.ShipmentCancelRefused{})
	h.add("shipped", "shipment.cancel_refused", event.OrderCancelRefused{})

	h.capture("cancelled", h.place("cancelled", 2))
	items := h.reserve("cancelled", "A", 2)
	h.requestCancel("cancelled")
	h.cancel("cancelled", "order.cancel_requested")
	h.add("cancelled", "shipment.cancelled", event.StockReleased{Lines: items})

	h.capture("short", h.place("short", 3))
	h.add("short", "payment.captured", event.StockRejected{Missing: []event.Shortage{{SKU: "A", Wanted: 3, Available: 2}}})
	h.add("short", "stock.rejected", event.OrderStockRejected{})
	h.cancel("short", "stock.rejected")

	h.place("declined", 1)
	h.ledger["declined"] = audit.Entry{Currency: "EUR", ChargedMinor: 1}
	h.add("declined", "payment.requested", event.PaymentDeclined{})
	h.refund("declined", "payment.requested")
	h.add("declined", "payment.declined", event.OrderDeclined{})

	h.place("unpaid", 1)
	h.add("unpaid", "order.placed", event.OrderCancelRequested{Reason: "payment_timeout"})
	h.cancel("unpaid", "order.cancel_requested")
	h.add("unpaid", "shipment.cancelled", event.StockCancelled{})

	h.add("rejected", "", event.OrderSubmitted{})
	h.add("rejected", "order.submitted", event.OrderRejected{})
	h.add("rejected", "", event.OrderCancel{})

	// Partition 1 has only foreign records, so corruptions do not change the ids of their positions.
	h.produce("9827/foreign", `{"orderId":9827,"total":1.00,"status":"CREATED","note":"gift"}`).headers[event.HeaderCorrelation] = "9827"
	h.produce("junk", `{"orderId":"9828","total":"a lot"}`)
	h.capture("9827", h.accept("9827", "CUSTOM", 1))
	h.get("9827/order.placed").headers[event.HeaderCausation] = event.ExternalID(event.OrderEvents, 1, 0)
	h.add("9827", "payment.captured", event.StockReceived{SKU: "CUSTOM", Quantity: 1}).headers["ce_causationorigin"] = "0123"
	h.ship("9827", "CUSTOM", 1)
	return h
}

// add appends an event of an order, with the type of its cause.
func (h *history) add(order, cause string, data event.Event) *entry {
	value, err := json.Marshal(data)
	if err != nil {
		h.t.Fatal(err)
	}
	kind := data.EventType()
	e := h.produce(order+"/"+kind, strings.Replace(string(value), `"orderId":""`, `"orderId":"`+order+`"`, 1))
	e.key, e.partition = order, 0
	switch family, _, _ := strings.Cut(kind, "."); {
	case cause == "":
		e.topic = event.OrderCommands
	case family == "payment":
		e.topic = event.PaymentEvents
	case family == "shipment":
		e.topic = event.ShippingEvents
	case family == "stock":
		e.topic, e.key = event.InventoryEvents, event.DefaultWarehouse
	}
	e.headers = map[string]string{
		event.HeaderID: e.name, event.HeaderType: kind, event.HeaderSource: event.Source(event.Writer(e.topic)),
		event.HeaderTime: epoch.Format(time.RFC3339), event.HeaderCausation: order + "/" + cause, event.HeaderCorrelation: order,
	}
	return e
}

func (h *history) produce(name, value string) *entry {
	e := &entry{name: name, topic: event.OrderEvents, partition: 1, headers: map[string]string{}, value: []byte(value), ledger: maps.Clone(h.ledger)}
	h.entries = append(h.entries, e)
	return e
}

func (h *history) place(id string, pieces int64) []event.Line {
	h.add(id, "", event.OrderSubmitted{Lines: []event.RequestedLine{{SKU: "A", Quantity: pieces}}})
	return h.accept(id, "A", pieces)
}

func (h *history) accept(id, sku string, pieces int64) []event.Line {
	lines := []event.Line{{SKU: sku, Quantity: pieces, UnitPriceMinor: 100}}
	h.add(id, "order.submitted", event.OrderPlaced{Lines: lines, TotalMinor: 100 * pieces, Currency: "EUR"})
	h.add(id, "order.placed", event.PaymentRequested{Lines: lines, AmountMinor: 100 * pieces, Currency: "EUR"})
	return lines
}

func (h *history) capture(id string, lines []event.Line) {
	total := 100 * lines[0].Quantity
	h.ledger[id] = audit.Entry{Currency: "EUR", ChargedMinor: total}
	h.add(id, "payment.requested", event.PaymentCaptured{AmountMinor: total, Lines: lines})
	h.add(id, "payment.captured", event.OrderPaid{AmountMinor: total})
	h.add(id, "payment.captured", event.ShipmentPrepared{})
}

func (h *history) reserve(id, sku string, pieces int64) []event.Item {
	items := []event.Item{{SKU: sku, Quantity: pieces}}
	h.add(id, "payment.captured", event.StockReserved{Lines: items})
	h.add(id, "stock.reserved", event.OrderStockConfirmed{})
	return items
}

func (h *history) ship(id, sku string, pieces int64) {
	items := h.reserve(id, sku, pieces)
	h.add(id, "stock.reserved", event.ShipmentDispatched{})
	h.add(id, "shipment.dispatched", event.StockCommitted{Lines: items})
	h.add(id, "shipment.dispatched", event.OrderShipped{TotalMinor: 100 * pieces})
}

func (h *history) requestCancel(id string) {
	h.add(id, "", event.OrderCancel{})
	h.add(id, "order.cancel", event.OrderCancelRequested{})
}

func (h *history) cancel(id, cause string) {
	h.add(id, cause, event.ShipmentCancelled{})
	h.add(id, "shipment.cancelled", event.OrderCancelled{})
	h.refund(id, "shipment.cancelled")
}

func (h *history) refund(id, cause string) {
	h.add(id, cause, event.PaymentRefundRequested{})
	amount := h.ledger[id].ChargedMinor
	h.ledger[id] = audit.Entry{Currency: "EUR", ChargedMinor: amount, RefundedMinor: amount}
	h.add(id, "payment.refund_requested", event.PaymentRefunded{AmountMinor: amount})
	h.add(id, "payment.refunded", event.OrderRefunded{AmountMinor: amount})
}

func (h *history) get(name string) *entry {
	return h.entries[slices.IndexFunc(h.entries, func(e *entry) bool { return e.name == name })]
}

// A change alters a history.
type change func(*history)

func replace(name, from, to string) change {
	return func(h *history) { h.get(name).value = bytes.Replace(h.get(name).value, []byte(from), []byte(to), 1) }
}

func setHeader(name, header, value string) change {
	return func(h *history) { h.get(name).headers[header] = value }
}

func remove(names ...string) change {
	return func(h *history) {
		h.entries = slices.DeleteFunc(h.entries, func(e *entry) bool { return slices.Contains(names, e.name) })
	}
}

// repeat appends a copy of an event with an id of its own.
func repeat(name string) change {
	return func(h *history) {
		e := *h.get(name)
		e.headers = maps.Clone(e.headers)
		e.headers[event.HeaderID] += " again"
		h.entries = append(h.entries, &e)
	}
}

func book(id, currency string, charged, refunded int64) change {
	return func(h *history) {
		h.ledger[id] = audit.Entry{Currency: currency, ChargedMinor: charged, RefundedMinor: refunded}
	}
}

// erase erases a stream up to and including an event, as a node does.
func (h *history) erase(name string) {
	last := h.get(name)
	for _, e := range h.entries[:slices.Index(h.entries, last)+1] {
		if e.topic == last.topic && e.key == last.key {
			maps.DeleteFunc(e.headers, func(name, _ string) bool {
				return name != event.HeaderID && name != event.HeaderType && name != event.HeaderSource
			})
			e.value, e.headers["ce_erased"] = nil, "true"
		}
	}
	h.entries = append(h.entries, &entry{
		topic: last.topic, key: last.key, partition: last.partition, value: []byte(`{"before":1,"erase":true}`),
		headers: map[string]string{event.HeaderType: client.TruncatedType, event.HeaderSource: client.TruncatedSource},
	})
}

// offsetsAt returns the end offsets after a number of records.
func (h *history) offsetsAt(count int) client.Offsets {
	offsets := client.Offsets{}
	for _, e := range h.entries[:count] {
		offsets.Set(e.topic, e.partition, offsets.Offset(e.topic, e.partition)+1)
	}
	return offsets
}

func (h *history) EndOffsets(context.Context, ...string) (offsets client.Offsets, _ error) {
	if len(h.cuts) == 0 {
		return h.offsetsAt(len(h.entries)), nil
	}
	offsets, h.cuts = h.cuts[0], h.cuts[1:]
	return offsets, nil
}

// Replay visits the topics backwards, so that most effects come before their causes.
func (h *history) Replay(_ context.Context, request client.ReplayRequest) error {
	for _, topic := range slices.Backward(event.Topics()) {
		next := map[int32]int64{}
		for _, e := range h.entries {
			if e.topic != topic.Name || next[e.partition] >= request.To.Offset(e.topic, e.partition) {
				continue
			}
			r := client.Record{Topic: e.topic, Partition: e.partition, Offset: next[e.partition], Key: []byte(e.key), Value: e.value, Time: epoch}
			next[e.partition]++
			for name, value := range e.headers {
				r.Headers = append(r.Headers, client.Header{Name: name, Value: []byte(value)})
			}
			if err := request.Visit(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// auditAt audits the history at a time. An order is stuck after a minute.
func (h *history) auditAt(now time.Time) *audit.Report {
	report, err := audit.Run(h.t.Context(), audit.Request{
		Log: h, Restores: h.restores, Now: now, StuckAfter: time.Minute, Ledger: func(context.Context) (audit.Ledger, error) { return h.ledger, nil },
	})
	if err != nil {
		h.t.Fatal(err)
	}
	return report
}

func (h *history) audit() *audit.Report { return h.auditAt(epoch.Add(time.Hour)) }
