// Package parcels is the baselines' shipping module.
package parcels

import (
	"context"

	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/shipping"
	"github.com/stela-db/stela/services/state"
)

var shipments = state.NewTable[api.ViewShipment]("shipment")

// Dispatch returns the call that dispatches an order's parcel.
func Dispatch(p *baseline.Program) baseline.Call[string, api.ViewShipment] {
	return func(_ context.Context, id string) (api.ViewShipment, error) {
		e := shipping.Dispatch(id)
		parcel := api.ViewShipment{State: "dispatched", ShipmentID: e.ShipmentID, Carrier: e.Carrier, TrackingNo: e.TrackingNo}
		return parcel, p.Update(func(tx *state.Tx) { shipments.Put(tx, parcel, id) })
	}
}
