package query

import (
	"slices"
	"strings"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// outsideSuffix follows the id of an order from outside in the indexes, if the id is contested. No
// valid id contains it.
const outsideSuffix = "~outside"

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

// listingsOf returns the listings under an id, and under the id with outsideSuffix.
func listingsOf(d *Document) (listings [2]listing) {
	own := d.Select(false)
	listings[0] = listingOf(&own)
	if d.Contested() {
		outside := d.Select(true)
		listings[1] = listingOf(&outside)
	}
	return listings
}

func relistBoth(tx *state.Tx, id string, before, after [2]listing) {
	relist(tx, id, before[0], after[0])
	if before[1] != after[1] {
		relist(tx, id+outsideSuffix, before[1], after[1])
	}
}

// listed returns the id and the document of an entry of the indexes.
func listed(tx *state.Tx, entry string) (string, Document) {
	id, outside := strings.CutSuffix(entry, outsideSuffix)
	d, _ := documents.Get(tx, id)
	return id, d.Select(outside)
}
