package audit

import (
	"fmt"

	"github.com/stela-db/stela/services/event"
)

// sameAmount has pairs of event types of which the first repeats the amount of the second.
var sameAmount = [][2]string{
	{paymentRequested, orderPlaced},
	{paymentCaptured, paymentRequested},
	{paymentRefunded, paymentCaptured},
	{orderPaid, paymentCaptured},
	{orderShipped, orderPlaced},
	{orderRefunded, paymentRefunded},
}

func (a *auditor) checkTotal(placed *fact, lines []event.Line) {
	var sum int64
	for _, line := range lines {
		sum += line.Quantity * line.UnitPriceMinor
	}
	if sum != placed.amount {
		a.blame(Money, placed, "has the total %d, but its lines add up to %d", placed.amount, sum)
	}
}

// checkAmounts checks that the events of an order agree about its money.
func (a *auditor) checkAmounts(o order) {
	for _, pair := range sameAmount {
		switch f, source := o.find(pair[0]), o.find(pair[1]); {
		case !f.hasData() || !source.hasData():
		case f.amount != source.amount:
			a.blame(Money, f, "has the amount %d, but %s has %d", f.amount, source.kind, source.amount)
		case f.currency != "" && f.currency != source.currency:
			a.blame(Money, f, "is in %s, but %s is in %s", f.currency, source.kind, source.currency)
		}
	}
	if placed := o.find(orderPlaced); placed.hasData() {
		asked := a.causeOf(placed)
		if asked != nil && asked.amount > 0 && (asked.currency != placed.currency || !equalMinor(placed.amount, placed, asked.amount)) {
			a.blame(Money, placed, "differs from the %s of the foreign order", event.FormatMinor(asked.amount, asked.currency))
		}
	}
	switch refund := o.find(paymentRefundRequested); {
	case refund == nil:
	case o.has(shipmentDispatched):
		a.blame(Money, refund, "refunds an order that was dispatched")
	case o.has(paymentRequested) && refund.cause == o.find(paymentRequested).id && !o.has(paymentDeclined):
		a.blame(Money, refund, "gives up a payment that was not declined")
	}
}

// equalMinor compares an amount in the currency and digits of an event with one in the minor units
// of ISO 4217. A release that noted no digits passed its amounts to the provider unconverted.
func equalMinor(amount int64, unit *fact, minor int64) bool {
	if !unit.hasData() {
		return unit != nil || amount == minor
	}
	converted, exact := event.FromMinor(minor, unit.currency, unit.digits)
	return exact && converted == amount || unit.digits == nil && amount == minor
}

// checkPayment checks that the provider did what the log says.
func (a *auditor) checkPayment(id string, o order, outcome Outcome) {
	entry, found := a.ledger[id]
	requested := o.find(paymentRequested)
	switch captured := o.find(paymentCaptured); {
	case captured == nil || captured.late:
	case !found:
		a.blame(Money, captured, "has no entry in the ledger")
	case captured.erased:
		// The order's stream may still have the amount.
		if placed := o.find(orderPlaced); placed.hasData() && !equalMinor(placed.amount, placed, entry.ChargedMinor) {
			a.blame(Money, captured, "pays a total of %d, but %v", placed.amount, entry)
		}
	case !equalMinor(captured.amount, requested, entry.ChargedMinor), requested.hasData() && requested.currency != entry.Currency:
		a.blame(Money, captured, "has the amount %d, but %v", captured.amount, entry)
	}
	if refunded := o.find(paymentRefunded); refunded.hasData() && !refunded.late && !equalMinor(refunded.amount, requested, entry.RefundedMinor) {
		a.blame(Money, refunded, "has the amount %d, but %v", refunded.amount, entry)
	}
	// The ledger may be older than the refund of an order that ended during the audit.
	ended := outcome != InFlight && outcome != Stuck && !o.isLate()
	if ended && outcome != Shipped && entry.ChargedMinor != entry.RefundedMinor && !a.isOrphan(o, entry) {
		a.blameLedger(id, "the order ended as "+string(outcome))
	}
}

// checkLedger checks that the log asked for everything that the provider did, and adds it up.
func (a *auditor) checkLedger() {
	for id, entry := range a.ledger {
		if entry.ChargedMinor == 0 && entry.RefundedMinor == 0 {
			continue
		}
		o, totals := a.orders[id], a.report.Money[entry.Currency]
		totals.Charges++
		totals.ChargedMinor += entry.ChargedMinor
		if !o.has(paymentRequested) && !a.isLost(entry.ChargedAt) {
			a.blameLedger(id, "the log has no "+paymentRequested)
		}
		if entry.RefundedMinor != 0 {
			totals.Refunds++
			totals.RefundedMinor += entry.RefundedMinor
			if !o.has(paymentRefundRequested) && !a.excusesRefund(o, entry) {
				a.blameLedger(id, "the log has no "+paymentRefundRequested)
			}
		}
		if o.has(shipmentDispatched) {
			totals.ShippedMinor += entry.ChargedMinor
		}
		a.report.Money[entry.Currency] = totals
	}
}

func (a *auditor) blameLedger(id, detail string) {
	a.report.Violations = append(a.report.Violations, Finding{Money, event.PaymentEvents, id, fmt.Sprintf("%s, but %v", detail, a.ledger[id])})
}

// String describes the entry as a clause.
func (e Entry) String() string {
	return fmt.Sprintf("the provider charged %s and refunded %s",
		event.FormatMinor(e.ChargedMinor, e.Currency), event.FormatMinor(e.RefundedMinor, e.Currency))
}
