package api

import (
	"slices"

	"github.com/stela-db/stela/services/event"
)

// Contested reports whether the document holds two orders: a submission, and an order from outside
// that took its id. It also compares them, because earlier releases record no rejection.
func (d *Document) Contested() bool {
	if d.Command == nil || d.Order == nil || !d.Order.Placed {
		return false
	}
	sameLine := func(a event.Line, b event.RequestedLine) bool { return a.SKU == b.SKU && a.Quantity == b.Quantity }
	return d.Order.TookID || d.Command.CustomerID != d.Order.CustomerID || !slices.EqualFunc(d.Order.Lines, d.Command.Lines, sameLine)
}

// Select returns the parts that belong to one order. A contested id stands for the submission,
// since the gateway has given that id to its customer, unless outside is set.
func (d *Document) Select(outside bool) Document {
	selected := *d
	switch contested := d.Contested(); {
	case contested && outside:
		selected.Command = nil
	case contested:
		rejection := event.IDTaken("")
		return Document{Command: d.Command, Order: &Order{Rejected: true, Code: rejection.Code, Detail: rejection.Detail, Version: -1}}
	case d.Command != nil && d.Order == nil:
		// Until order-events is folded, the payment and the parcel may be another order's.
		return Document{Command: d.Command}
	}
	return selected
}
