package query

import (
	"net/http"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// isOrderParked reports whether an event that could create the order's document is parked.
func isOrderParked(tx *state.Tx, id string) bool {
	return tx.IsParked(state.ParkedEvents, state.Stream{Topic: event.OrderCommands, Key: id}) ||
		tx.IsParked(state.ParkedEvents, state.Stream{Topic: event.OrderEvents, Key: id})
}

// isStockParked reports whether an event that could add an article is parked.
func isStockParked(tx *state.Tx) bool {
	for stream := range tx.ParkedStreams(state.ParkedEvents) {
		if stream.Topic == event.InventoryEvents {
			return true
		}
	}
	return false
}

// parkedProblem replaces a 404, since the missing row may be in a parked event.
func parkedProblem(what string) error {
	return web.NewProblem(http.StatusServiceUnavailable, "the read model has parked events of %s; see 'shop parked list %s'", what, event.Query)
}
