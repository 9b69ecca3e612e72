// Package query is the read model: the status of orders, orders by customer, the stock, and the positions of an order's events in the log.
//
// It reads all topics and appends nothing. For each order it has a Document with one part per topic; the order's status is computed
// from the parts.
//
// State: "document" per order; the indexes "by-time", "by-customer" and "by-status", newest first, which are derived from the
// documents; "timeline", the positions of each order's events in inventory-events, where the stream is a warehouse and not the order;
// "stock" per article and warehouse. All of it is independent of how the events of different topics interleave.
package query

import (
	"fmt"
	"math"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/inventory"
	"github.com/stela-db/stela/services/state"
)

// A StockRow is the stock of one article in one warehouse.
type StockRow struct {
	inventory.Stock
	Version int64 `json:"version"` // last event of the warehouse's stream
}

// A Position is the position of an order's event in another stream.
type Position struct {
	Topic   string `json:"topic"`
	Stream  string `json:"stream"`
	Version int64  `json:"version"`
}

var (
	documents  = state.NewTable[Document]("document")
	byTime     = state.NewTable[struct{}]("by-time")     // time, order
	byCustomer = state.NewTable[struct{}]("by-customer") // customer, time, order
	byStatus   = state.NewTable[struct{}]("by-status")   // status, time, order
	timeline   = state.NewTable[Position]("timeline")    // order, topic, stream, version
	stocks     = state.NewTable[StockRow]("stock")       // article, warehouse
)

// Definition returns the service.
func Definition() framework.Definition {
	var topics []string
	for _, topic := range event.Topics() {
		topics = append(topics, topic.Name)
	}
	return framework.Definition{Name: event.Query, Folds: topics, Fold: Fold, Erase: erase}
}

// Fold applies an event of any topic to the read model.
func Fold(tx *state.Tx, e event.StoredEvent) error {
	id := e.Stream
	if e.Topic == event.InventoryEvents {
		foldStock(tx, e)
		id = orderOf(e.Data)
	}
	if id == "" {
		return nil
	}
	before, existed := documents.Get(tx, id)
	after := before.copy() // Apply changes the parts in place
	after.Apply(e)
	documents.Put(tx, after, id)
	if e.Topic == event.InventoryEvents {
		timeline.Put(tx, Position{Topic: e.Topic, Stream: e.Stream, Version: e.Version}, id, e.Topic, e.Stream, ascending(e.Version))
	}
	if existed {
		updateIndexes(tx, id, &before, false)
	}
	updateIndexes(tx, id, &after, true)
	return nil
}

// updateIndexes adds or removes a document's rows in the indexes. An order without a creation time has none.
func updateIndexes(tx *state.Tx, id string, d *Document, add bool) {
	created := d.CreatedAt()
	if created.IsZero() {
		return
	}
	at := descending(created)
	for _, row := range []struct {
		table state.Table[struct{}]
		key   []string
	}{{byTime, []string{at, id}}, {byCustomer, []string{d.CustomerID(), at, id}}, {byStatus, []string{d.Status(), at, id}}} {
		if add {
			row.table.Put(tx, struct{}{}, row.key...)
		} else {
			row.table.Delete(tx, row.key...)
		}
	}
}

// descending formats a time so that later times sort first.
func descending(t time.Time) string { return fmt.Sprintf("%016x", math.MaxInt64-t.UnixNano()) }

// ascending formats a number so that it sorts by value.
func ascending(n int64) string { return fmt.Sprintf("%016x", n) }

// orderOf returns the order that an event of a warehouse concerns, "" for none.
func orderOf(data event.Event) string {
	switch e := data.(type) {
	case event.StockReserved:
		return e.OrderID
	case event.StockRejected:
		return e.OrderID
	case event.StockReleased:
		return e.OrderID
	case event.StockCommitted:
		return e.OrderID
	case event.StockCancelled:
		return e.OrderID
	}
	return ""
}

func foldStock(tx *state.Tx, e event.StoredEvent) {
	for _, move := range inventory.StockMoves(e.Data) {
		row, _ := stocks.Get(tx, move.SKU, e.Stream)
		row.Stock, row.Version = row.Add(move.Delta), e.Version
		stocks.Put(tx, row, move.SKU, e.Stream)
	}
}

// Get returns the document of an order.
func Get(tx *state.Tx, id string) (Document, bool) { return documents.Get(tx, id) }
