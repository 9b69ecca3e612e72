// Package query is the read model: the status of orders, orders by customer, the stock, and the positions of an order's events in the log.
//
// It reads all topics and appends nothing. For each order it has a Document with one part per topic; the order's status is computed
// from the parts.
//
// State: "document" per order; the indexes "by-time", "by-customer" and "by-status", newest first, which are derived from the
// documents; "timeline", the positions of each order's events in inventory-events, where the stream is a warehouse and not the order;
// "stock" per article and warehouse. All of it is independent of how the events of different topics interleave.
//
// This package is part of Stela's implementation, and its API may change in any release.
package query

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/state"
)

var (
	documents  = state.NewTable[api.Document]("document")
	byTime     = state.NewTable[struct{}]("by-time")      // time, order
	byCustomer = state.NewTable[struct{}]("by-customer")  // customer, time, order
	byStatus   = state.NewTable[struct{}]("by-status")    // status, time, order
	timeline   = state.NewTable[api.Position]("timeline") // order, topic, stream, version
	stocks     = state.NewTable[api.StockRow]("stock")    // article, warehouse
)

// Definition returns the service.
func Definition() framework.Definition {
	var topics []string
	for _, topic := range event.Topics() {
		topics = append(topics, topic.Name)
	}
	return framework.Definition{
		Name: event.Query, Folds: topics, Fold: Fold, Erase: erase,
		// The ACLs of the services' user cover order-* but not query-*.
		CheckpointTopic: "order-query-checkpoints",
		// In these topics an event changes only the rows of the order that is its stream.
		Partitioned: []string{event.OrderCommands, event.OrderEvents, event.PaymentEvents, event.ShippingEvents},
	}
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
	documents.Update(tx, func(d *api.Document, _ bool) {
		before := listingsOf(d)
		d.Apply(e)
		relistBoth(tx, id, before, listingsOf(d))
	}, id)
	if e.Topic == event.InventoryEvents {
		timeline.Put(tx, api.Position{Topic: e.Topic, Stream: e.Stream, Version: e.Version}, id, e.Topic, e.Stream, ascending(e.Version))
	}
	return nil
}

// A listing is what the indexes hold of a document. An order without a creation time is not listed.
type listing struct {
	created          time.Time
	customer, status string
}

func listingOf(d *api.Document) listing { return listing{d.CreatedAt(), d.CustomerID(), d.Status()} }

// relist writes the rows of the indexes in which two listings of an order differ.
func relist(tx *state.Tx, id string, before, after listing) {
	moved := !before.created.Equal(after.created) || before.customer != after.customer
	if !moved && before.status == after.status {
		return
	}
	if !before.created.IsZero() {
		at := descending(before.created)
		byStatus.Delete(tx, before.status, at, id)
		if moved {
			byTime.Delete(tx, at, id)
			byCustomer.Delete(tx, before.customer, at, id)
		}
	}
	if !after.created.IsZero() {
		at := descending(after.created)
		byStatus.Put(tx, struct{}{}, after.status, at, id)
		if moved {
			byTime.Put(tx, struct{}{}, at, id)
			byCustomer.Put(tx, struct{}{}, after.customer, at, id)
		}
	}
}

// descending formats a time so that later times sort first.
func descending(t time.Time) string { return ascending(math.MaxInt64 - t.UnixNano()) }

// ascending formats a number so that it sorts by value.
func ascending(n int64) string {
	if n < 0 {
		return fmt.Sprintf("%016x", n)
	}
	var digits [16]byte // This gives the same text several times as fast.
	hex.Encode(digits[:], binary.BigEndian.AppendUint64(make([]byte, 0, 8), uint64(n)))
	return string(digits[:])
}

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
	for _, move := range event.StockMoves(e.Data) {
		stocks.Update(tx, func(row *api.StockRow, _ bool) { row.Stock, row.Version = row.Add(move.Delta), e.Version }, move.SKU, e.Stream)
	}
}

// Get returns the document of an order.
func Get(tx *state.Tx, id string) (api.Document, bool) { return documents.Get(tx, id) }
