package audit_test

import (
	"fmt"
	"go/build"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/audit"
)

func TestCorrectHistory(t *testing.T) {
	report := newHistory(t).audit()
	orders := map[string]audit.Outcome{
		"shipped": audit.Shipped, "9827": audit.Shipped, "cancelled": audit.Cancelled, "unpaid": audit.Cancelled,
		"short": audit.OutOfStock, "declined": audit.Declined, "rejected": audit.Rejected,
	}
	money := audit.Totals{Charges: 5, Refunds: 3, ChargedMinor: 801, RefundedMinor: 501, ShippedMinor: 300}
	stock := []audit.Article{
		{Warehouse: "wh-1", SKU: "A", Received: 5, Adjusted: -1, Available: 2, Committed: 2},
		{Warehouse: "wh-1", SKU: "CUSTOM", Received: 1, Committed: 1},
	}
	if !report.Passed || !maps.Equal(report.Orders, orders) || report.Money["EUR"] != money || !slices.Equal(report.Stock, stock) {
		t.Errorf("%+v", report)
	}
}

func TestCorruptedHistories(t *testing.T) {
	for _, c := range []struct {
		stream, detail string
		corrupt        change
	}{
		{"money payment-events/shipped", "charged 4.00 EUR", book("shipped", "EUR", 400, 0)},
		{"money payment-events/shipped", "charged 2.00 USD", book("shipped", "USD", 200, 0)},
		{"money payment-events/shipped", "no payment.refund_requested", book("shipped", "EUR", 200, 200)},
		{"money payment-events/shipped", "no entry in the ledger", func(h *history) { delete(h.ledger, "shipped") }},
		{"money payment-events/shipped", "was dispatched", func(h *history) { h.refund("shipped", "payment.requested") }},
		{"money payment-events/stranger", "no payment.requested", book("stranger", "EUR", 100, 0)},
		{"money payment-events/short", "has the amount 300, but the provider", book("short", "EUR", 300, 299)},
		{"money payment-events/unpaid", "ended as cancelled", book("unpaid", "EUR", 100, 0)},
		{"money payment-events/declined", "was not declined", remove("declined/payment.declined")},
		{"money payment-events/unpaid", "order.placed has 100", replace("unpaid/payment.requested", "100", "101")},
		{"money payment-events/unpaid", "is in USD", replace("unpaid/payment.requested", "EUR", "USD")},
		{"money order-events/shipped", "lines add up to 198", replace("shipped/order.placed", "100", "99")},
		{"money order-events/short", "payment.refunded has 300", replace("short/order.refunded", "300", "3")},
		{"money order-events/9827", "2.00 EUR of the foreign order", replace("9827/foreign", "1.00", "2.00")},
		{"money payment-events/shipped", "pays a total of 200", func(h *history) {
			h.erase("shipped/payment.captured")
			book("shipped", "EUR", 400, 0)(h)
		}},

		{"stock inventory-events/wh-1", "leaves -1 pieces of A", replace("wh/stock.received", "5", "4")},
		{"stock inventory-events/wh-1", "leaves -4 pieces of A", replace("wh/stock.adjusted", "-1", "-9")},
		{"stock inventory-events/wh-1", "has 0 pieces", replace("wh/stock.received", "5", "0")},
		{"stock inventory-events/wh-1", "no article that was short", replace("wh/stock.received", "5", "6")},
		{"stock inventory-events/wh-1", `reference "opening"`, repeat("wh/stock.received")},
		{"stock inventory-events/wh-1", `reference "count"`, repeat("wh/stock.adjusted")},
		{"stock inventory-events/wh-1", "but stock.reserved has", replace("cancelled/stock.released", "2", "1")},
		{"stock inventory-events/wh-1", "but payment.captured has", replace("shipped/stock.reserved", "2", "1")},
		{"stock order-events/shipped", "but order.submitted has", replace("shipped/order.submitted", "2", "1")},

		{"ends order-events/lost", "since order.submitted", func(h *history) { h.add("lost", "", event.OrderSubmitted{}) }},
		{"ends order-events/77", "since foreign order", func(h *history) { h.produce("", `{"orderId":"77","total":5}`) }},
		{"ends payment-events/new", "since payment.requested", func(h *history) { h.place("new", 1) }},
		{"ends payment-events/short", "for payment.refunded", remove("short/payment.refunded", "short/order.refunded")},
		{"ends inventory-events/wh-1", "order cancelled has waited", remove("cancelled/stock.released")},

		{"causes order-events/shipped", "no order.submitted", remove("shipped/order.submitted")},
		{"causes order-events/9827", "or foreign order", remove("9827/foreign", "junk")},
		{"causes order-events/short", "belongs to order shipped", setHeader("short/order.paid", event.HeaderCausation, "shipped/payment.captured")},
		{"causes order-events/short", "no payment.captured", setHeader("short/order.paid", event.HeaderCausation, "short/payment.requested")},
		{"causes order-events/short", "correlation", setHeader("short/order.paid", event.HeaderCorrelation, "other")},
		{"causes inventory-events/wh-1", "stock.received", setHeader("9827/stock.received", event.HeaderCausation, "")},
		{"causes payment-events/new", "no order.placed", func(h *history) {
			h.add("new", "request", event.PaymentRequested{}).headers["ce_causationorigin"] = "command"
		}},

		{"streams payment-events/shipped", "repeats payment.captured", repeat("shipped/payment.captured")},
		{"streams shipping-events/cancelled", "follows shipment.cancelled", func(h *history) { h.add("cancelled", "stock.reserved", event.ShipmentDispatched{}) }},
		{"streams shipping-events/shipped", "no shipment.prepared", remove("shipped/shipment.prepared")},
		{"streams order-events/other", "stream of another order", func(h *history) { h.get("short/order.paid").key = "other" }},
		{"streams order-events/short", "in partition 0", func(h *history) { h.get("short/order.paid").partition = 2 }},
		{"streams order-events/short", "cannot be decoded", replace("short/order.paid", "300", `"x"`)},
		{"streams order-events/short", "not an event of this topic", setHeader("short/order.paid", event.HeaderType, "payment.captured")},

		{"ids order-events/short", "in stream shipped", setHeader("short/order.paid", event.HeaderID, "shipped/order.paid")},
	} {
		t.Run(c.detail, func(t *testing.T) {
			h := newHistory(t)
			c.corrupt(h)
			report := h.audit()
			if report.Passed || !slices.ContainsFunc(report.Violations, func(v audit.Finding) bool {
				return fmt.Sprintf("%s %s/%s", v.Invariant, v.Topic, v.Stream) == c.stream && strings.Contains(v.Detail, c.detail)
			}) {
				t.Errorf("want a violation of %s, got %+v", c.stream, report.Violations)
			}
		})
	}
}

func TestEveryLostEventIsNoticed(t *testing.T) {
	optional := []string{"junk", "rejected/order.cancel", "cancelled/shipment.prepared", "short/shipment.prepared", "unpaid/payment.requested"}
	for _, e := range newHistory(t).entries {
		h := newHistory(t)
		remove(e.name)(h)
		if report := h.audit(); report.Passed != slices.Contains(optional, e.name) {
			t.Errorf("without %s: violations %v", e.name, report.Violations)
		}
	}
}

// The shop moves on between the reads of the ledger and of each topic's offsets.
func TestBusyShopRaisesNoAlarm(t *testing.T) {
	h := newHistory(t)
	for start := range h.entries {
		for _, stride := range []int{1, 4} {
			at := func(steps int) int { return min(start+steps*stride, len(h.entries)-1) }
			for _, ahead := range event.Topics() {
				first, second := h.offsetsAt(at(0)), h.offsetsAt(at(3))
				first[ahead.Name], second[ahead.Name] = h.offsetsAt(at(1))[ahead.Name], h.offsetsAt(at(5))[ahead.Name]
				h.cuts, h.ledger = append(h.cuts, first, second), h.entries[at(2)].ledger
				if report := h.auditAt(epoch); !report.Passed || report.Outcomes[audit.Stuck] > 0 {
					t.Fatalf("from record %d in strides of %d, with %s ahead: %+v", start, stride, ahead.Name, report)
				}
			}
		}
	}
}

func TestInFlightUntilStuck(t *testing.T) {
	h := newHistory(t)
	h.place("new", 1)
	for _, now := range []time.Time{{}, epoch.Add(59 * time.Second)} {
		if report := h.auditAt(now); !report.Passed || len(report.InFlight) != 1 || report.InFlight[0].Stream != "new" {
			t.Errorf("at %v: %+v", now, report)
		}
	}
	h.add("new", "", event.OrderCancel{}).headers[event.HeaderTime] = epoch.Add(time.Minute).Format(time.RFC3339)
	if report := h.auditAt(time.Time{}); report.Passed || report.Orders["new"] != audit.Stuck {
		t.Errorf("a newer event hides the wait: %+v", report)
	}
}

func TestSubmissionLosesItsID(t *testing.T) {
	h := newHistory(t)
	check := func(when string) {
		t.Helper()
		if report := h.audit(); !report.Passed || report.Orders["9827"] != audit.Shipped {
			t.Errorf("%s: %+v", when, report)
		}
	}
	h.add("9827", "", event.OrderSubmitted{Lines: []event.RequestedLine{{SKU: "A", Quantity: 7}}})
	check("without a rejection, as in older releases")
	rejected := h.audit().Outcomes[audit.Rejected]
	h.add("9827", "order.submitted", event.OrderRejected{Code: "id_taken"})
	h.add("9827", "", event.OrderCancel{})
	check("rejected")
	if got := h.audit().Outcomes[audit.Rejected]; got != rejected+1 {
		t.Errorf("%d orders count as rejected, want %d", got, rejected+1)
	}
	h.erase("9827/order.rejected")
	check("erased")
	h.add("shipped", "order.submitted", event.OrderRejected{Code: "id_taken"})
	if h.audit().Passed {
		t.Error("one submission was both placed and rejected")
	}
}

func TestTimerAsCause(t *testing.T) {
	h := newHistory(t)
	maps.Copy(h.get("unpaid/order.cancel_requested").headers, map[string]string{event.HeaderCausation: "timer", "ce_causationorigin": "command"})
	if report := h.audit(); !report.Passed {
		t.Error(report.Violations)
	}
}

func TestErasureChangesNoResult(t *testing.T) {
	whole := newHistory(t)
	want := whole.audit()
	for _, e := range whole.entries {
		h := newHistory(t)
		h.erase(e.name)
		if got := h.audit(); !got.Passed || len(got.Erased) != 1 || !maps.Equal(got.Orders, want.Orders) || !maps.Equal(got.Money, want.Money) {
			t.Errorf("erased up to %s: %+v", e.name, got)
		}
	}
}

func TestErasureOfUnfinishedOrder(t *testing.T) {
	h := newHistory(t)
	h.place("new", 1)
	h.erase("new/payment.requested")
	if report := h.audit(); !report.Passed || report.Orders["new"] != audit.Erased {
		t.Errorf("%+v", report)
	}
	book("new", "EUR", 100, 0)(h)
	if h.audit().Passed {
		t.Error("the erasure hides a charge for goods that will never be dispatched")
	}
}

func TestSharesNoCodeWithTheServices(t *testing.T) {
	const module = "github.com/stela-db/stela/"
	pkg, err := build.ImportDir(".", 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range pkg.Imports {
		if own, ok := strings.CutPrefix(path, module); ok && own != "client" && own != "services/event" {
			t.Errorf("the audit imports %s", own)
		}
	}
	for _, name := range pkg.GoFiles {
		// The contracts include this one function that the services fold with.
		if text, err := os.ReadFile(name); err != nil || strings.Contains(string(text), "event.StockMoves") {
			t.Errorf("%s must do its own stock arithmetic (%v)", name, err)
		}
	}
}
