package audit_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/audit"
)

// All events of a history are from before the point, unless a test changes their time.
var restore = client.Restore{Point: epoch.Add(time.Second), At: epoch.Add(time.Hour)}

func TestRestoredLog(t *testing.T) {
	var never time.Time
	before, lost, after := restore.Point.Add(-time.Millisecond), restore.Point, restore.At.Add(time.Millisecond)
	submit := func(h *history) { h.add("new", "", event.OrderSubmitted{}) }
	pay := func(h *history) { h.capture("new", h.place("new", 1)) }
	reuse := func(h *history) {
		pay(h)
		h.get("new/order.submitted").headers[event.HeaderTime] = after.Format(time.RFC3339Nano)
	}
	decline := func(h *history) {
		h.place("new", 1)
		h.add("new", "payment.requested", event.PaymentDeclined{})
		h.add("new", "payment.declined", event.OrderDeclined{})
	}
	for _, c := range []struct {
		name, order       string
		change            change
		amount            int64
		charged, refunded time.Time
		action            audit.Action // "" if the payment is not listed
		violation         string
	}{
		{"lost order", "new", nil, 100, lost, never, audit.Refund, ""},
		{"lost order with its refund", "new", nil, 100, lost, restore.At, audit.NoAction, ""},
		{"lost order refunded by an operator", "new", nil, 100, lost, after, audit.NoAction, ""},
		{"in flight before the request", "new", submit, 100, lost, never, audit.NoAction, ""},
		{"in flight after the request", "new", func(h *history) { h.place("new", 1) }, 100, lost, never, audit.NoAction, ""},
		{"resumed and shipped", "shipped", nil, 200, lost, never, audit.NoAction, ""},
		{"resumed and refunded", "short", nil, 300, before, lost, audit.NoAction, ""},
		{"resumed and rejected", "rejected", nil, 100, lost, never, audit.Refund, ""},
		{"resumed after its refund", "new", decline, 100, lost, lost, audit.NoAction, ""},
		{"lost cancellation", "new", pay, 100, before, lost, audit.Collect, ""},
		{"shipped after a lost cancellation", "shipped", nil, 200, before, lost, audit.Collect, ""},
		{"id used again", "new", reuse, 100, lost, never, audit.CheckOrder, ""},

		{"charge before the point", "new", nil, 100, before, never, "", "no payment.requested"},
		{"charge after the restore", "new", nil, 100, after, never, "", "no payment.requested"},
		{"charge without a time", "new", nil, 100, never, never, "", "no payment.requested"},
		{"only the refund is lost", "new", nil, 100, before, lost, audit.NoAction, "no payment.requested"},
		{"refund before the point", "shipped", nil, 200, before, before, "", "no payment.refund_requested"},
		{"refund of a captured payment", "shipped", nil, 200, lost, after, audit.Collect, "no payment.refund_requested"},
		{"another amount", "shipped", nil, 400, lost, never, audit.NoAction, "charged 4.00 EUR"},
		{"declined and kept", "new", decline, 100, lost, never, audit.Refund, "ended as declined"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHistory(t)
			h.restores = []client.Restore{restore}
			if c.change != nil {
				c.change(h)
			}
			entry := audit.Entry{Currency: "EUR", ChargedMinor: c.amount, ChargedAt: c.charged, RefundedAt: c.refunded}
			if !c.refunded.IsZero() {
				entry.RefundedMinor = c.amount
			}
			h.ledger[c.order] = entry
			report := h.auditAt(after)
			if v := report.Violations; report.Passed != (c.violation == "") || !report.Passed && !strings.Contains(v[0].Detail, c.violation) {
				t.Errorf("violations %+v", v)
			}
			listed := report.AfterRestorePoint
			if c.action == "" && len(listed) > 0 || c.action != "" && (len(listed) != 1 || listed[0].Order != c.order || listed[0].Entry != entry || listed[0].Action != c.action) {
				t.Errorf("listed %+v", listed)
			}
		})
	}
}

func TestLostTimeIsNoWait(t *testing.T) {
	h := newHistory(t)
	h.place("new", 1)
	second := client.Restore{Point: restore.At.Add(time.Second), At: restore.At.Add(time.Hour)}
	h.restores = []client.Restore{restore, second}
	for since, want := range map[time.Duration]audit.Outcome{57 * time.Second: audit.InFlight, 58 * time.Second: audit.Stuck} {
		if got := h.auditAt(second.At.Add(since)).Orders["new"]; got != want {
			t.Errorf("%v after the second restore: %s", since, got)
		}
	}
}
