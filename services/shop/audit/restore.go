package audit

import (
	"slices"
	"time"

	"github.com/stela-db/stela/client"
)

// An Action says what an operator has to do about a Payment.
type Action string

// The actions, which docs/reference/services.md describes.
const (
	NoAction   Action = "none"
	Refund     Action = "refund"
	Collect    Action = "collect"
	CheckOrder Action = "check-order"
)

// A Payment is a ledger entry that the provider changed in a time that the restored log has lost.
type Payment struct {
	Order string `json:"order"`
	Entry
	Action Action `json:"action"`
	Detail string `json:"detail"`
}

// isLost reports whether the log has lost the time of a charge or a refund. An unknown time is the zero
// time, which is never excused.
func (a *auditor) isLost(at time.Time) bool {
	return slices.ContainsFunc(a.Restores, func(r client.Restore) bool { return !at.Before(r.Point) && !at.After(r.At) })
}

// isOrphan reports whether the provider charged at the request of events that the log has lost, and the
// log has not asked the provider about the order since.
func (a *auditor) isOrphan(o order, entry Entry) bool {
	return a.isLost(entry.ChargedAt) && !o.has(paymentRequested, paymentRefundRequested)
}

// excusesRefund reports whether a refund needs no request in the log: the request was lost, or an
// operator has given back a lost charge that the log does not count on.
func (a *auditor) excusesRefund(o order, entry Entry) bool {
	return a.isLost(entry.RefundedAt) || a.isLost(entry.ChargedAt) && !o.has(paymentCaptured)
}

// waited returns how long an order has waited since a time, without the times that the log has lost.
func (a *auditor) waited(since time.Time) time.Duration {
	waited := a.Now.Sub(since)
	for _, r := range a.Restores {
		waited -= max(min(a.Now.Sub(r.Point), r.At.Sub(r.Point), a.Now.Sub(since), r.At.Sub(since)), 0)
	}
	return max(waited, 0)
}

// listLostPayments reports what the provider did between each restore's point and the restore.
func (a *auditor) listLostPayments() {
	for id, entry := range a.ledger {
		if a.isLost(entry.ChargedAt) || a.isLost(entry.RefundedAt) {
			action, detail := a.advise(a.orders[id], a.report.Orders[id], entry)
			a.report.AfterRestorePoint = append(a.report.AfterRestorePoint, Payment{id, entry, action, detail})
		}
	}
}

func (a *auditor) advise(o order, outcome Outcome, entry Entry) (Action, string) {
	refunded := entry.RefundedMinor >= entry.ChargedMinor
	// An order that existed at the point is older than its charge.
	first := o.find(orderSubmitted, foreignOrder)
	reused := first != nil && a.isLost(entry.ChargedAt) && first.time.After(entry.ChargedAt)
	switch {
	case refunded && o.has(paymentCaptured) && !o.has(paymentRefundRequested, stockRejected, shipmentCancelled):
		if outcome == Shipped {
			return Collect, "shipped, but the payment was refunded: ask the customer to pay or to return it"
		}
		return Collect, "about to ship, but the payment was refunded: cancel the order, or ask the customer to pay"
	case refunded:
		return NoAction, "the customer has the money back"
	case len(o) == 0:
		return Refund, "the log lacks this order: refund it, or place it again with the same id"
	case o.has(paymentRefundRequested):
		return NoAction, "the shop is refunding it"
	case outcome != Shipped && outcome != InFlight && outcome != Stuck:
		return Refund, "the order ended as " + string(outcome) + ": refund it"
	case reused:
		return CheckOrder, "the id was used again, and the earlier charge pays for it: check that it is the same order"
	}
	return NoAction, "the log has the order, and this charge pays for it"
}
