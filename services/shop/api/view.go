package api

import (
	"encoding/json"
	"time"

	"github.com/stela-db/stela/services/event"
)

// slowAfter is the time without a new event after which an unfinished order is shown as degraded.
const slowAfter = 5 * time.Second

// Money is an amount in the API.
type Money struct {
	Minor    int64  `json:"minor"`
	Currency string `json:"currency"`
}

// newMoney returns the amount of an event with this digits field.
func newMoney(amount int64, currency string, digits *int) *Money {
	minor, _ := event.ToMinor(amount, currency, digits)
	return &Money{minor, currency}
}

// ViewLine is a line in the API.
type ViewLine struct {
	SKU       string `json:"sku"`
	Quantity  int64  `json:"quantity"`
	UnitPrice *Money `json:"unitPrice,omitempty"`
}

// A View is an order in the API.
type View struct {
	OrderID    string        `json:"orderId"`
	CustomerID string        `json:"customerId,omitempty"`
	Status     string        `json:"status"`
	Degraded   bool          `json:"degraded"` // its next step takes unusually long
	Version    int64         `json:"version"`  // last event in order-events; -1 before the first one
	Total      *Money        `json:"total,omitempty"`
	Lines      []ViewLine    `json:"lines,omitempty"`
	Submitted  *time.Time    `json:"submittedAt,omitempty"`
	Updated    *time.Time    `json:"updatedAt,omitempty"`
	Reason     string        `json:"reason,omitempty"` // of a rejection, decline or cancellation
	Payment    *ViewPayment  `json:"payment,omitempty"`
	Stock      *ViewStock    `json:"stock,omitempty"`
	Shipment   *ViewShipment `json:"shipment,omitempty"`

	HasAddress bool `json:"hasAddress,omitempty"`
	// ShipTo is added by the gateway, to a single order and for a caller who may decrypt it.
	ShipTo json.RawMessage `json:"shipTo,omitempty"`
}

// ViewPayment is a payment in the API.
type ViewPayment struct {
	Captured  *Money `json:"captured,omitempty"`
	Refunded  *Money `json:"refunded,omitempty"`
	Declined  string `json:"declined,omitempty"`
	Reference string `json:"pspRef,omitempty"`

	// RefundPending says that the provider has yet to confirm a refund. Until then, a charge may be unknown.
	RefundPending bool `json:"refundPending,omitempty"`
}

// ViewStock is a reservation in the API.
type ViewStock struct {
	State     string           `json:"state"`
	Warehouse string           `json:"warehouse"`
	Missing   []event.Shortage `json:"missing,omitempty"`
}

// ViewShipment is a parcel in the API.
type ViewShipment struct {
	State      string `json:"state"`
	ShipmentID string `json:"shipmentId,omitempty"`
	Carrier    string `json:"carrier,omitempty"`
	TrackingNo string `json:"trackingNo,omitempty"`
}

// View returns the API's view of the document at a time.
func (d *Document) View(id string, now time.Time) View {
	v := View{OrderID: id, CustomerID: d.CustomerID(), Status: d.Status(), Version: -1, Reason: d.reason()}
	if created := d.CreatedAt(); !created.IsZero() {
		v.Submitted = &created
	}
	if updated := d.UpdatedAt(); !updated.IsZero() {
		v.Updated = &updated
		v.Degraded = !IsFinal(v.Status) && now.Sub(updated) > slowAfter
	}
	currency := ""
	if d.Command != nil {
		currency, v.HasAddress = d.Command.Currency, d.Command.HasAddress
		for _, line := range d.Command.Lines {
			v.Lines = append(v.Lines, ViewLine{SKU: line.SKU, Quantity: line.Quantity})
		}
	}
	if o := d.Order; o != nil {
		v.Version = o.Version
		if o.Placed {
			currency = o.Currency
			v.Total = newMoney(o.TotalMinor, o.Currency, o.Digits)
			v.Lines = nil
			for _, line := range o.Lines {
				v.Lines = append(v.Lines, ViewLine{SKU: line.SKU, Quantity: line.Quantity, UnitPrice: newMoney(line.UnitPriceMinor, o.Currency, o.Digits)})
			}
		}
	}
	if p := d.Payment; p != nil {
		v.Payment = &ViewPayment{Declined: p.Code, Reference: p.Reference, RefundPending: p.RefundRequested && !p.Refunded}
		switch {
		case p.Captured:
			v.Payment.Captured = newMoney(p.AmountMinor, currency, p.Digits)
		case p.RefundedMinor > 0:
			// A charge that races with a cancellation, or follows a decline, has no event. Its refund is complete,
			// and so records its amount.
			v.Payment.Captured = newMoney(p.RefundedMinor, currency, p.Digits)
		}
		if p.Refunded && (p.RefundedMinor > 0 || !p.Declined) {
			v.Payment.Refunded = newMoney(p.RefundedMinor, currency, p.Digits)
		}
	}
	if s := d.Stock; s != nil {
		v.Stock = &ViewStock{State: s.State, Warehouse: s.Warehouse, Missing: s.Missing}
	}
	if s := d.Shipment; s != nil {
		v.Shipment = &ViewShipment{State: s.State, ShipmentID: s.ShipmentID, Carrier: s.Carrier, TrackingNo: s.TrackingNo}
	}
	return v
}

func (d *Document) reason() string {
	switch {
	case d.Order != nil && d.Order.Rejected:
		return d.Order.Code + ": " + d.Order.Detail
	case d.Payment != nil && d.Payment.Declined:
		return "payment declined: " + d.Payment.Code
	case d.Order != nil && d.Order.CancelReason != "":
		if d.Status() == Shipped {
			return "cancellation came too late: " + d.Order.CancelReason
		}
		return "cancellation requested: " + d.Order.CancelReason
	case d.Shipment != nil:
		return d.Shipment.Reason
	}
	return ""
}
