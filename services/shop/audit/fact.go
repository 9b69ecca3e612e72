package audit

import (
	"cmp"
	"fmt"
	"time"

	"github.com/stela-db/stela/services/event"
)

// A fact is what the audit keeps of a record. It has no personal data.
type fact struct {
	topic, stream string
	partition     int32
	offset        int64
	time          time.Time

	kind, id                   string
	cause, origin, correlation string
	// start is the record that has started the call or timer which led to this event, or nil.
	start *fact
	// order is empty for deliveries, corrections and the erased events of a warehouse.
	order string
	// late says that the record was appended after the audit began.
	late bool
	// erased says that only the position, the time, the type and the id are known.
	erased bool
	// doubtful says that the order service may refuse a foreign order for a misspelled or repeated member.
	doubtful bool

	amount   int64
	currency string
	digits   *int
	items    []event.Item
}

func (f *fact) String() string {
	name := cmp.Or(f.kind, "record")
	if f.order != "" && f.order != f.stream {
		name += " of order " + f.order
	}
	return fmt.Sprintf("%s at %d:%d", name, f.partition, f.offset)
}

// hasData reports whether the event exists and was not erased.
func (f *fact) hasData() bool { return f != nil && !f.erased }

// An order has the events of one order from all topics.
type order []*fact

// find returns the first event with one of the types, or nil.
func (o order) find(kinds ...string) *fact {
	for _, kind := range kinds {
		for _, f := range o {
			if f.kind == kind {
				return f
			}
		}
	}
	return nil
}

func (o order) has(kinds ...string) bool { return o.find(kinds...) != nil }

// setData copies the fields that the checks compare.
func (f *fact) setData(data event.Event) {
	switch e := data.(type) {
	case event.OrderSubmitted:
		for _, line := range e.Lines {
			f.items = append(f.items, event.Item{SKU: line.SKU, Quantity: line.Quantity})
		}
	case event.OrderPlaced:
		f.amount, f.currency, f.digits, f.items = e.TotalMinor, e.Currency, e.MinorDigits, event.Items(e.Lines)
	case event.OrderRejected:
		if e.Code == "id_taken" {
			f.kind = idTaken
		}
	case event.OrderPaid:
		f.amount = e.AmountMinor
	case event.OrderShipped:
		f.amount = e.TotalMinor
	case event.OrderRefunded:
		f.amount = e.AmountMinor
	case event.PaymentRequested:
		f.amount, f.currency, f.digits = e.AmountMinor, e.Currency, e.MinorDigits
	case event.PaymentCaptured:
		f.amount, f.items = e.AmountMinor, event.Items(e.Lines)
	case event.PaymentRefunded:
		f.amount = e.AmountMinor
	case event.StockReserved:
		f.items = e.Lines
	case event.StockReleased:
		f.items = e.Lines
	case event.StockCommitted:
		f.items = e.Lines
	}
}
