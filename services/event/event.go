package event

import "encoding/json"

// An Event is something that happened, as decided by a service. Its JSON is the record's value.
type Event interface {
	// EventType returns ce_type.
	EventType() string
}

// A Line is a line of an order.
type Line struct {
	SKU            string `json:"sku"`
	Quantity       int64  `json:"qty"`
	UnitPriceMinor int64  `json:"unitPriceMinor"`
}

// A RequestedLine is a line as a customer requests it. The price, if set, is the one that the customer saw.
type RequestedLine struct {
	SKU            string `json:"sku"`
	Quantity       int64  `json:"qty"`
	UnitPriceMinor *int64 `json:"unitPriceMinor,omitempty"`
}

// An Item is a quantity of one article.
type Item struct {
	SKU      string `json:"sku"`
	Quantity int64  `json:"qty"`
}

// A Shortage is an article of which an order wanted more than is available.
type Shortage struct {
	SKU       string `json:"sku"`
	Wanted    int64  `json:"wanted"`
	Available int64  `json:"available"`
}

// Items returns the lines without prices.
func Items(lines []Line) []Item {
	items := make([]Item, 0, len(lines))
	for _, line := range lines {
		items = append(items, Item{SKU: line.SKU, Quantity: line.Quantity})
	}
	return items
}

// OrderSubmitted is a customer's order as accepted by the gateway. Topic order-commands.
type OrderSubmitted struct {
	OrderID       string          `json:"orderId"`
	CustomerID    string          `json:"customerId"`
	Lines         []RequestedLine `json:"lines"`
	Currency      string          `json:"currency"`
	ShipTo        json.RawMessage `json:"shipTo,omitempty" like:"address shippingAddress shipAddress shipToAddress deliveryAddress deliverTo"` // personal; see IsEncrypted
	PaymentMethod string          `json:"paymentMethod,omitempty" like:"payment payMethod paymentType"`
	RequestHash   string          `json:"requestHash"`           // SHA-256 of the request with ShipTo as it is stored
	MinorDigits   *int            `json:"minorDigits,omitempty"` // of the amounts; see CurrencyDigits
}

// OrderCancel is a customer's request to cancel an order. Topic order-commands.
type OrderCancel struct {
	OrderID string `json:"orderId"`
	Reason  string `json:"reason,omitempty"`
	By      string `json:"by,omitempty"`
}

// OrderPlaced says that the order is accepted, at the shop's prices. Topic order-events, as are all that follow up to
// OrderRefunded.
type OrderPlaced struct {
	OrderID       string          `json:"orderId"`
	CustomerID    string          `json:"customerId"`
	Lines         []Line          `json:"lines"`
	TotalMinor    int64           `json:"totalMinor"`
	Currency      string          `json:"currency"`
	ShipTo        json.RawMessage `json:"shipTo,omitempty"` // personal
	PaymentMethod string          `json:"paymentMethod,omitempty"`
	MinorDigits   *int            `json:"minorDigits,omitempty"` // of the amounts; see CurrencyDigits
}

// OrderRejected says that the order cannot be accepted: code is unknown_sku, price_changed, ...
type OrderRejected struct {
	OrderID string `json:"orderId"`
	Code    string `json:"code"`
	Detail  string `json:"detail,omitempty"`
}

// CodeIDTaken rejects a submission whose id another order has taken. The rejection follows that
// order's order.placed in their common stream, and does not affect that order.
const CodeIDTaken = "id_taken"

// IDTaken returns the rejection with CodeIDTaken.
func IDTaken(order string) OrderRejected {
	return OrderRejected{OrderID: order, Code: CodeIDTaken, Detail: "an order from outside took this id first; submit the order again with another id"}
}

// OrderCancelRequested says that the customer wants to cancel. Whether that is still possible is decided in the
// shipment's stream.
type OrderCancelRequested struct {
	OrderID string `json:"orderId"`
	Reason  string `json:"reason,omitempty"`
}

// OrderPaid says that the total was captured.
type OrderPaid struct {
	OrderID     string `json:"orderId"`
	PaymentID   string `json:"paymentId"`
	AmountMinor int64  `json:"amountMinor"`
}

// OrderDeclined says that the payment was declined.
type OrderDeclined struct {
	OrderID string `json:"orderId"`
	Code    string `json:"code"`
}

// OrderStockConfirmed says that every line is reserved.
type OrderStockConfirmed struct {
	OrderID   string `json:"orderId"`
	Warehouse string `json:"warehouse"`
}

// OrderStockRejected says that nothing was reserved because an article is short.
type OrderStockRejected struct {
	OrderID string     `json:"orderId"`
	Missing []Shortage `json:"missing"`
}

// OrderShipped says that the goods were dispatched.
type OrderShipped struct {
	OrderID    string `json:"orderId"`
	ShipmentID string `json:"shipmentId"`
	TrackingNo string `json:"trackingNo"`
	CustomerID string `json:"customerId"`
	TotalMinor int64  `json:"totalMinor"`
}

// OrderCancelled says that the goods will not be dispatched.
type OrderCancelled struct {
	OrderID string `json:"orderId"`
	Reason  string `json:"reason,omitempty"`
}

// OrderCancelRefused says that the goods were already dispatched when the customer cancelled.
type OrderCancelRefused struct {
	OrderID string `json:"orderId"`
}

// OrderRefunded says that the payment was refunded.
type OrderRefunded struct {
	OrderID     string `json:"orderId"`
	AmountMinor int64  `json:"amountMinor"`
}

// PaymentRequested is the intent to charge. Topic payment-events, as are all that follow up to PaymentRefunded.
type PaymentRequested struct {
	OrderID     string `json:"orderId"`
	PaymentID   string `json:"paymentId"` // the order's id: there is one payment per order
	AmountMinor int64  `json:"amountMinor"`
	Currency    string `json:"currency"`
	Method      string `json:"method,omitempty"`
	Lines       []Line `json:"lines"`
	MinorDigits *int   `json:"minorDigits,omitempty"` // of the amounts; see CurrencyDigits
}

// PaymentCaptured says that the amount was charged. It includes the order's lines for inventory and shipping.
type PaymentCaptured struct {
	OrderID     string `json:"orderId"`
	AmountMinor int64  `json:"amountMinor"`
	PSPRef      string `json:"pspRef"`
	Lines       []Line `json:"lines"`
}

// PaymentDeclined says that the provider declined the charge.
type PaymentDeclined struct {
	OrderID string `json:"orderId"`
	Code    string `json:"code"`
}

// PaymentRefundRequested is the intent to refund whatever was or will be charged.
type PaymentRefundRequested struct {
	OrderID string `json:"orderId"`
	Reason  string `json:"reason"`
}

// PaymentRefunded says that the provider refunded AmountMinor, which is 0 if it never charged and never will.
type PaymentRefunded struct {
	OrderID     string `json:"orderId"`
	AmountMinor int64  `json:"amountMinor"`
	PSPRef      string `json:"pspRef"`
}

// StockReceived says that goods arrived. Topic inventory-events, as are all that follow up to StockCancelled; the
// stream is a warehouse.
type StockReceived struct {
	SKU       string `json:"sku"`
	Quantity  int64  `json:"qty"`
	Reference string `json:"ref"` // identifies the delivery; each one counts once
}

// StockAdjusted corrects the stock after a count.
type StockAdjusted struct {
	SKU    string `json:"sku"`
	Delta  int64  `json:"delta"`
	Reason string `json:"reason"`
	// Reference identifies the correction; each one counts once.
	Reference string `json:"ref,omitempty"`
}

// StockReserved reserves all lines of an order at once.
type StockReserved struct {
	OrderID string `json:"orderId"`
	Lines   []Item `json:"lines"`
}

// StockRejected says that nothing is reserved for an order because an article is short.
type StockRejected struct {
	OrderID string     `json:"orderId"`
	Missing []Shortage `json:"missing"`
}

// StockReleased releases the reservation of an order.
type StockReleased struct {
	OrderID string `json:"orderId"`
	Lines   []Item `json:"lines"`
}

// StockCommitted says that the reserved lines were dispatched.
type StockCommitted struct {
	OrderID string `json:"orderId"`
	Lines   []Item `json:"lines"`
}

// StockCancelled says that nothing must be reserved for an order any more.
type StockCancelled struct {
	OrderID string `json:"orderId"`
}

// ShipmentPrepared says that a parcel is being prepared. Topic shipping-events, as are all that follow.
type ShipmentPrepared struct {
	OrderID    string `json:"orderId"`
	ShipmentID string `json:"shipmentId"`
}

// ShipmentDispatched says that the parcel left and cannot be cancelled any more.
type ShipmentDispatched struct {
	OrderID    string `json:"orderId"`
	ShipmentID string `json:"shipmentId"`
	Carrier    string `json:"carrier"`
	TrackingNo string `json:"trackingNo"`
}

// ShipmentCancelled says that the parcel will never be dispatched.
type ShipmentCancelled struct {
	OrderID string `json:"orderId"`
	Reason  string `json:"reason"`
}

// ShipmentCancelRefused says that the parcel was already dispatched.
type ShipmentCancelRefused struct {
	OrderID string `json:"orderId"`
}
