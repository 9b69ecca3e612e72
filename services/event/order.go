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
