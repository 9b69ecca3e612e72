// Package order owns order-events: whether an order is accepted, its prices, and what has happened to it in the other services.
//
// It has the rules of an order and the price list. The events of payment, inventory and shipping arrive as inputs in any order, and each
// is recorded at most once per order.
//
// Records of order-events that another program wrote (without event headers, or with another source) are orders from outside: see
// DecideForeignOrder.
//
// State: table "order", a row per order id. Everything here is pure; services/framework runs it.
package order

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

// Limits of an order.
const (
	MaxLines    = 100
	MaxQuantity = 1000
)

// Codes of order.rejected.
const (
	CodeNoLines      = "no_lines"
	CodeTooManyLines = "too_many_lines"
	CodeQuantity     = "quantity"
	CodeUnknownSKU   = "unknown_sku"
	CodePrice        = "price_changed"
	CodeCurrency     = "currency"
	CodeTotal        = "total_too_large"
)

// A Catalogue is the price list. order.placed has the prices of the order, so folds do not need the list.
type Catalogue struct {
	Currency string
	Prices   map[string]int64 // article → minor units
}

// Facts are what has happened to an order.
type Facts struct {
	Placed          bool `json:"placed,omitempty"`
	Rejected        bool `json:"rejected,omitempty"`
	CancelRequested bool `json:"cancelRequested,omitempty"`
	CancelRefused   bool `json:"cancelRefused,omitempty"`
	Cancelled       bool `json:"cancelled,omitempty"`
	Paid            bool `json:"paid,omitempty"`
	Declined        bool `json:"declined,omitempty"`
	Refunded        bool `json:"refunded,omitempty"`
	StockConfirmed  bool `json:"stockConfirmed,omitempty"`
	StockRejected   bool `json:"stockRejected,omitempty"`
	Shipped         bool `json:"shipped,omitempty"`
}

// An Order is the row of one order.
type Order struct {
	Facts         Facts           `json:"facts"`
	CustomerID    string          `json:"customerId,omitempty"`
	Lines         []event.Line    `json:"lines,omitempty"`
	TotalMinor    int64           `json:"totalMinor"`
	Currency      string          `json:"currency,omitempty"`
	ShipTo        json.RawMessage `json:"shipTo,omitempty"`
	PaymentMethod string          `json:"paymentMethod,omitempty"`
	MinorDigits   *int            `json:"minorDigits,omitempty"` // as in order.placed
}

var orders = state.NewTable[Order]("order")

// Definition returns the service for a price list.
func Definition(catalogue Catalogue) framework.Definition {
	return framework.Definition{
		Name:  event.Order,
		Topic: event.OrderEvents,
		// order-events is also an input, for the records of other programs.
		Inputs: []string{event.OrderCommands, event.OrderEvents, event.PaymentEvents, event.InventoryEvents, event.ShippingEvents},
		// The stream of a warehouse has only one relevant event per order.
		Unordered: []string{event.InventoryEvents},
		Fold: func(tx *state.Tx, e event.StoredEvent) error {
			row, _ := orders.Get(tx, e.Stream)
			row, err := Fold(row, e.Data)
			if err == nil {
				orders.Put(tx, row, e.Stream)
			}
			return err
		},
		Erase:  func(tx *state.Tx, _, id string) { orders.Delete(tx, id) },
		Stream: Stream,
		Decide: func(tx *state.Tx, in event.StoredEvent) framework.Decision {
			row, _ := orders.Get(tx, Stream(in))
			return Decide(catalogue, row, in)
		},
	}
}

// Stream returns the order that an input concerns.
func Stream(in event.StoredEvent) string {
	if in.Foreign {
		return foreignStream(in)
	}
	switch e := in.Data.(type) {
	case event.OrderSubmitted:
		return e.OrderID
	case event.OrderCancel:
		return e.OrderID
	case event.PaymentCaptured:
		return e.OrderID
	case event.PaymentDeclined:
		return e.OrderID
	case event.PaymentRefunded:
		return e.OrderID
	case event.StockReserved:
		return e.OrderID
	case event.StockRejected:
		return e.OrderID
	case event.ShipmentDispatched:
		return e.OrderID
	case event.ShipmentCancelled:
		return e.OrderID
	case event.ShipmentCancelRefused:
		return e.OrderID
	}
	return ""
}

// Fold returns the order after an event of its stream.
func Fold(o Order, data event.Event) (Order, error) {
	switch e := data.(type) {
	case event.OrderPlaced:
		o.Facts.Placed = true
		o.CustomerID, o.Lines, o.TotalMinor, o.Currency = e.CustomerID, e.Lines, e.TotalMinor, e.Currency
		o.ShipTo, o.PaymentMethod, o.MinorDigits = e.ShipTo, e.PaymentMethod, e.MinorDigits
	case event.OrderRejected:
		o.Facts.Rejected = true
	case event.OrderCancelRequested:
		o.Facts.CancelRequested = true
	case event.OrderCancelRefused:
		o.Facts.CancelRefused = true
	case event.OrderCancelled:
		o.Facts.Cancelled = true
	case event.OrderPaid:
		o.Facts.Paid = true
	case event.OrderDeclined:
		o.Facts.Declined = true
	case event.OrderRefunded:
		o.Facts.Refunded = true
	case event.OrderStockConfirmed:
		o.Facts.StockConfirmed = true
	case event.OrderStockRejected:
		o.Facts.StockRejected = true
	case event.OrderShipped:
		o.Facts.Shipped = true
	default:
		return o, fmt.Errorf("%s is not an event of an order", data.EventType())
	}
	return o, nil
}

// Decide returns the decision on an input: each fact is recorded once.
func Decide(catalogue Catalogue, o Order, in event.StoredEvent) framework.Decision {
	if in.Foreign {
		return DecideForeignOrder(o, in)
	}
	once := func(fact bool, then event.Event) framework.Decision {
		if fact {
			return framework.NoEvents()
		}
		return framework.Append(then)
	}
	switch e := in.Data.(type) {
	case event.OrderSubmitted:
		if !event.IsOrderID(e.OrderID) {
			return framework.Reject(fmt.Sprintf("order id %q: expected 1 to 64 letters, digits, dots, dashes and underscores", e.OrderID))
		}
		if o.Facts.Placed && !o.MatchesRequest(e) {
			return framework.Reject(fmt.Sprintf("order %s already exists with other content", e.OrderID))
		}
		return once(o.Facts.Placed || o.Facts.Rejected, Price(catalogue, e))
	case event.OrderCancel:
		return once(o.Facts.CancelRequested, event.OrderCancelRequested{OrderID: e.OrderID, Reason: e.Reason})
	case event.PaymentCaptured:
		return once(o.Facts.Paid, event.OrderPaid{OrderID: e.OrderID, PaymentID: e.OrderID, AmountMinor: e.AmountMinor})
	case event.PaymentDeclined:
		return once(o.Facts.Declined, event.OrderDeclined{OrderID: e.OrderID, Code: e.Code})
	case event.PaymentRefunded:
		return once(o.Facts.Refunded, event.OrderRefunded{OrderID: e.OrderID, AmountMinor: e.AmountMinor})
	case event.StockReserved:
		return once(o.Facts.StockConfirmed, event.OrderStockConfirmed{OrderID: e.OrderID, Warehouse: in.Stream})
	case event.StockRejected:
		return once(o.Facts.StockRejected, event.OrderStockRejected{OrderID: e.OrderID, Missing: e.Missing})
	case event.ShipmentDispatched:
		return once(o.Facts.Shipped, event.OrderShipped{
			OrderID: e.OrderID, ShipmentID: e.ShipmentID, TrackingNo: e.TrackingNo, CustomerID: o.CustomerID, TotalMinor: o.TotalMinor,
		})
	case event.ShipmentCancelled:
		return once(o.Facts.Cancelled, event.OrderCancelled{OrderID: e.OrderID, Reason: e.Reason})
	case event.ShipmentCancelRefused:
		return once(o.Facts.CancelRefused, event.OrderCancelRefused{OrderID: e.OrderID})
	}
	return framework.NoEvents()
}

// MatchesRequest reports whether a submission has the content of the placed order. It is true for a row without lines,
// which no placed order has.
func (o Order) MatchesRequest(e event.OrderSubmitted) bool {
	if len(o.Lines) == 0 {
		return true
	}
	sameLine := func(placed event.Line, requested event.RequestedLine) bool {
		if placed.SKU != requested.SKU || placed.Quantity != requested.Quantity || requested.UnitPriceMinor == nil {
			return placed.SKU == requested.SKU && placed.Quantity == requested.Quantity
		}
		price, _ := event.ToMinor(placed.UnitPriceMinor, o.Currency, o.MinorDigits)
		seen, exact := event.ToMinor(*requested.UnitPriceMinor, e.Currency, e.MinorDigits)
		return exact && seen == price
	}
	return o.CustomerID == e.CustomerID && o.Currency == e.Currency && o.PaymentMethod == e.PaymentMethod &&
		bytes.Equal(o.ShipTo, e.ShipTo) && slices.EqualFunc(o.Lines, e.Lines, sameLine)
}

// Price returns order.placed with the current prices, or order.rejected with the reason.
func Price(catalogue Catalogue, e event.OrderSubmitted) event.Event {
	reject := func(code, format string, args ...any) event.Event {
		return event.OrderRejected{OrderID: e.OrderID, Code: code, Detail: fmt.Sprintf(format, args...)}
	}
	switch {
	case len(e.Lines) == 0:
		return reject(CodeNoLines, "an order has at least one line")
	case len(e.Lines) > MaxLines:
		return reject(CodeTooManyLines, "%d lines, at most %d", len(e.Lines), MaxLines)
	case e.Currency != catalogue.Currency:
		return reject(CodeCurrency, "currency %q, prices are in %s", e.Currency, catalogue.Currency)
	}
	placed := event.OrderPlaced{
		OrderID: e.OrderID, CustomerID: e.CustomerID, Currency: e.Currency, ShipTo: e.ShipTo, PaymentMethod: e.PaymentMethod,
		MinorDigits: event.CurrencyDigits(e.Currency),
	}
	for _, line := range e.Lines {
		price, known := catalogue.Prices[line.SKU]
		seen := price
		if line.UnitPriceMinor != nil {
			seen, _ = event.ToMinor(*line.UnitPriceMinor, e.Currency, e.MinorDigits)
		}
		switch {
		case line.Quantity < 1 || line.Quantity > MaxQuantity:
			return reject(CodeQuantity, "%d pieces of %q, expected 1 to %d", line.Quantity, line.SKU, MaxQuantity)
		case !known:
			return reject(CodeUnknownSKU, "there is no article %q", line.SKU)
		case seen != price:
			return reject(CodePrice, "%q costs %s, not %s", line.SKU, event.FormatMinor(price, e.Currency), event.FormatMinor(seen, e.Currency))
		case price < 0 || price > event.MaxMinor/MaxQuantity/MaxLines:
			return reject(CodeTotal, "%q costs %s, more than can be ordered", line.SKU, event.FormatMinor(price, e.Currency))
		}
		placed.Lines = append(placed.Lines, event.Line{SKU: line.SKU, Quantity: line.Quantity, UnitPriceMinor: price})
		placed.TotalMinor += price * line.Quantity
	}
	return placed
}
