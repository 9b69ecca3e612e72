package query

import (
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/state"
)

// erase removes what an order's stream in one topic, or a warehouse's stream, has contributed.
func erase(tx *state.Tx, topic, stream string) {
	if topic != event.InventoryEvents {
		removePart(tx, topic, stream)
		return
	}
	for key := range stocks.Scan(tx) {
		if key[1] == stream {
			stocks.Delete(tx, key...)
		}
	}
	for key, position := range timeline.Scan(tx) {
		if position.Stream == stream {
			timeline.Delete(tx, key...)
			removePart(tx, topic, key[0])
		}
	}
}

// removePart removes one topic's part of a document, and the document with its last part.
func removePart(tx *state.Tx, topic, id string) {
	d, _ := documents.Get(tx, id)
	before := listingsOf(&d)
	switch topic {
	case event.OrderCommands:
		d.Command = nil
	case event.OrderEvents:
		d.Order = nil
	case event.PaymentEvents:
		d.Payment = nil
	case event.InventoryEvents:
		d.Stock = nil
	case event.ShippingEvents:
		d.Shipment = nil
	}
	relistBoth(tx, id, before, listingsOf(&d))
	if d == (api.Document{}) {
		documents.Delete(tx, id)
		return
	}
	documents.Put(tx, d, id)
}
