package order

import (
	"fmt"

	"github.com/stela-db/stela/services/event"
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
	CodeMisspelled   = "misspelled_member"
)

// A Catalogue is the price list. order.placed has the prices of the order, so folds do not need the list.
type Catalogue struct {
	Currency string
	Prices   map[string]int64 // article → minor units
}

// Price returns order.placed with the current prices, or order.rejected with the reason.
func Price(catalogue Catalogue, e event.OrderSubmitted) event.Event {
	reject := func(code, format string, args ...any) event.Event {
		return event.OrderRejected{OrderID: e.OrderID, Code: code, Detail: fmt.Sprintf(format, args...)}
	}
	switch {
	case len(e.Lines) == 0:
		return reject(CodeNoLines, "an order has at least one line")
	case len(e.Lines) > event.MaxLines:
		return reject(CodeTooManyLines, "%d lines, at most %d", len(e.Lines), event.MaxLines)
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
		case line.Quantity < 1 || line.Quantity > event.MaxQuantity:
			return reject(CodeQuantity, "%d pieces of %q, expected 1 to %d", line.Quantity, line.SKU, event.MaxQuantity)
		case !known:
			return reject(CodeUnknownSKU, "there is no article %q", line.SKU)
		case seen != price:
			return reject(CodePrice, "%q costs %s, not %s", line.SKU, event.FormatMinor(price, e.Currency), event.FormatMinor(seen, e.Currency))
		case price < 0 || price > event.MaxMinor/event.MaxQuantity/event.MaxLines:
			return reject(CodeTotal, "%q costs %s, more than can be ordered", line.SKU, event.FormatMinor(price, e.Currency))
		}
		placed.Lines = append(placed.Lines, event.Line{SKU: line.SKU, Quantity: line.Quantity, UnitPriceMinor: price})
		placed.TotalMinor += price * line.Quantity
	}
	return placed
}
