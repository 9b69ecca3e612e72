package event

import "slices"

// Limits of an order.
const (
	MaxLines    = 100
	MaxQuantity = 1000
)

// CustomSKU is the article of an order from another program. It is made to order.
const CustomSKU = "CUSTOM"

// Matches reports whether a submission asks for this order. It ignores the address, since two
// encryptions of one address differ.
func (o OrderPlaced) Matches(e OrderSubmitted) bool {
	sameLine := func(placed Line, requested RequestedLine) bool {
		same := placed.SKU == requested.SKU && placed.Quantity == requested.Quantity
		if !same || requested.UnitPriceMinor == nil {
			return same
		}
		price, _ := ToMinor(placed.UnitPriceMinor, o.Currency, o.MinorDigits)
		seen, exact := ToMinor(*requested.UnitPriceMinor, e.Currency, e.MinorDigits)
		return exact && seen == price
	}
	return o.CustomerID == e.CustomerID && o.Currency == e.Currency && o.PaymentMethod == e.PaymentMethod &&
		slices.EqualFunc(o.Lines, e.Lines, sameLine)
}

// OrderOf returns the order that an event concerns, whatever its key. It fits framework.On.
func OrderOf[E interface{ order() string }](_ string, e E) string { return e.order() }

func (e OrderSubmitted) order() string        { return e.OrderID }
func (e OrderCancel) order() string           { return e.OrderID }
func (o OrderPlaced) order() string           { return o.OrderID }
func (e OrderCancelRequested) order() string  { return e.OrderID }
func (e PaymentCaptured) order() string       { return e.OrderID }
func (e PaymentDeclined) order() string       { return e.OrderID }
func (e PaymentRefunded) order() string       { return e.OrderID }
func (e StockReserved) order() string         { return e.OrderID }
func (e StockRejected) order() string         { return e.OrderID }
func (e ShipmentDispatched) order() string    { return e.OrderID }
func (e ShipmentCancelled) order() string     { return e.OrderID }
func (e ShipmentCancelRefused) order() string { return e.OrderID }
