// Package shipping owns shipping-events: parcels, and whether they are dispatched.
//
// It prepares a parcel when the payment is captured and dispatches it when the stock is reserved. It alone decides whether an order can
// still be cancelled: the refund and the release of stock follow from shipment.cancelled, and a dispatched parcel is never cancelled.
//
// State: table "shipment", a row per order. Everything here is pure.
package shipping

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

// Carrier is the carrier of all parcels.
const Carrier = "stela-post"

// A Shipment is the row of one order's parcel.
type Shipment struct {
	Prepared      bool   `json:"prepared,omitempty"`
	Dispatched    bool   `json:"dispatched,omitempty"`
	Cancelled     bool   `json:"cancelled,omitempty"`
	CancelRefused bool   `json:"cancelRefused,omitempty"`
	ShipmentID    string `json:"shipmentId,omitempty"`
	Carrier       string `json:"carrier,omitempty"`
	TrackingNo    string `json:"trackingNo,omitempty"`
	Reason        string `json:"reason,omitempty"`
}

var shipments = state.NewTable[Shipment]("shipment")

// Definition returns the service.
func Definition() framework.Definition {
	return framework.Definition{
		Name:   event.Shipping,
		Topic:  event.ShippingEvents,
		Inputs: []string{event.PaymentEvents, event.InventoryEvents, event.OrderEvents},
		// The stream of a warehouse has only one relevant event per order.
		Unordered: []string{event.InventoryEvents},
		Fold: func(tx *state.Tx, e event.StoredEvent) error {
			row, _ := shipments.Get(tx, e.Stream)
			row, err := Fold(row, e.Data)
			if err == nil {
				shipments.Put(tx, row, e.Stream)
			}
			return err
		},
		Erase:  func(tx *state.Tx, _, id string) { shipments.Delete(tx, id) },
		Stream: Stream,
		Decide: func(tx *state.Tx, in event.StoredEvent) framework.Decision {
			row, _ := shipments.Get(tx, Stream(in))
			return Decide(row, in)
		},
	}
}

// Stream returns the order that an input concerns.
func Stream(in event.StoredEvent) string {
	switch e := in.Data.(type) {
	case event.PaymentCaptured:
		return e.OrderID
	case event.StockReserved:
		return e.OrderID
	case event.StockRejected:
		return e.OrderID
	case event.OrderCancelRequested:
		return e.OrderID
	}
	return ""
}

// Decide returns the decision on an input.
func Decide(s Shipment, in event.StoredEvent) framework.Decision {
	switch e := in.Data.(type) {
	case event.PaymentCaptured:
		if s.Prepared || s.Cancelled {
			return framework.NoEvents()
		}
		return framework.Append(prepared(e.OrderID))
	case event.StockReserved:
		if s.Dispatched || s.Cancelled {
			return framework.NoEvents()
		}
		dispatched := Dispatch(e.OrderID)
		if s.Prepared {
			return framework.Append(dispatched)
		}
		return framework.Append(prepared(e.OrderID), dispatched)
	case event.StockRejected:
		if s.Cancelled {
			return framework.NoEvents()
		}
		return framework.Append(event.ShipmentCancelled{OrderID: e.OrderID, Reason: in.Type})
	case event.OrderCancelRequested:
		switch {
		case s.Cancelled || s.CancelRefused:
			return framework.NoEvents()
		case s.Dispatched:
			return framework.Append(event.ShipmentCancelRefused{OrderID: e.OrderID})
		}
		return framework.Append(event.ShipmentCancelled{OrderID: e.OrderID, Reason: in.Type})
	}
	return framework.NoEvents()
}

// Dispatch returns the event with which an order's parcel leaves.
func Dispatch(order string) event.ShipmentDispatched {
	return event.ShipmentDispatched{OrderID: order, ShipmentID: shipmentID(order), Carrier: Carrier, TrackingNo: trackingNo(order)}
}

func prepared(order string) event.ShipmentPrepared {
	return event.ShipmentPrepared{OrderID: order, ShipmentID: shipmentID(order)}
}

func shipmentID(order string) string { return "shp-" + order }

// trackingNo returns a number of twelve digits that is derived from the order.
func trackingNo(order string) string {
	sum := sha256.Sum256([]byte(shipmentID(order)))
	return fmt.Sprintf("SP%012d", binary.BigEndian.Uint64(sum[:])%1_000_000_000_000)
}

// Fold returns the shipment after an event of its stream.
func Fold(s Shipment, data event.Event) (Shipment, error) {
	switch e := data.(type) {
	case event.ShipmentPrepared:
		s.Prepared, s.ShipmentID = true, e.ShipmentID
	case event.ShipmentDispatched:
		s.Dispatched, s.ShipmentID, s.Carrier, s.TrackingNo = true, e.ShipmentID, e.Carrier, e.TrackingNo
	case event.ShipmentCancelled:
		s.Cancelled, s.Reason = true, e.Reason
	case event.ShipmentCancelRefused:
		s.CancelRefused = true
	default:
		return s, fmt.Errorf("%s is not an event of a shipment", data.EventType())
	}
	return s, nil
}
