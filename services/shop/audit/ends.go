package audit

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/services/event"
)

// A wait is a step that an event calls for and the log does not have.
type wait struct {
	since *fact
	step  anyOf
}

// checkEnd returns an order's outcome, and reports the step that it has waited for the longest.
// Each step has its own clock, so newer events of the order do not hide a stuck one.
func (a *auditor) checkEnd(o order) Outcome {
	waits, erased := a.waits(o)
	if len(waits) == 0 {
		return o.outcome(erased)
	}
	w := slices.MinFunc(waits, func(x, y wait) int {
		return cmp.Or(x.since.time.Compare(y.since.time), cmp.Compare(x.since.kind, y.since.kind))
	})
	waited := a.waited(w.since.time)
	stream := streamOf(o, w.step)
	finding := Finding{Ends, stream.topic, stream.key, fmt.Sprintf("order %s has waited %v since %s for %v",
		w.since.order, waited.Round(time.Second), w.since.kind, w.step)}
	if waited < a.StuckAfter {
		a.report.InFlight = append(a.report.InFlight, finding)
		return InFlight
	}
	a.report.Violations = append(a.report.Violations, finding)
	return Stuck
}

// waits returns the steps that an order lacks, and whether an erasure excuses any others: services
// neither react to an erased event nor append to an erased stream.
func (a *auditor) waits(o order) (waits []wait, erased bool) {
	for _, f := range o {
		for _, step := range rules[f.kind].next {
			switch {
			case o.has(step...):
			case f.erased || a.erased[streamOf(o, step)]:
				erased = true
			default:
				waits = append(waits, wait{f, step})
			}
		}
	}
	return waits, erased
}

// streamOf returns the stream in which a step of an order belongs.
func streamOf(o order, step anyOf) topicKey {
	topic := rules[step[0]].topic
	if topic != event.InventoryEvents {
		return topicKey{topic, o[0].order}
	}
	if reserved := o.find(stockReserved); reserved != nil {
		return topicKey{topic, reserved.stream}
	}
	return topicKey{topic, event.DefaultWarehouse}
}

// outcome returns the outcome of an order that waits for nothing.
func (o order) outcome(erased bool) Outcome {
	switch {
	case o.has(shipmentDispatched):
		return Shipped
	case o.has(orderRejected):
		return Rejected
	case o.has(paymentDeclined):
		return Declined
	case o.has(stockRejected, orderStockRejected):
		return OutOfStock
	case o.has(shipmentCancelled):
		return Cancelled
	case erased:
		return Erased
	case o.isLate():
		return InFlight
	}
	return Stuck // An event lacks its cause or its reason, which another check reports.
}

// isLate reports whether the order moved on after the audit began.
func (o order) isLate() bool { return slices.ContainsFunc(o, func(f *fact) bool { return f.late }) }
