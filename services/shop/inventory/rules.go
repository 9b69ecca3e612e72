package inventory

import (
	"slices"

	"github.com/stela-db/stela/services/event"
)

// Rules configure a warehouse.
type Rules struct {
	// Warehouse is the stream in which orders are reserved.
	Warehouse string
	// MadeToOrder are the articles that never run out.
	MadeToOrder []string
}

// DefaultRules returns the rules of the shop's warehouse.
func DefaultRules() Rules {
	return Rules{Warehouse: event.DefaultWarehouse, MadeToOrder: []string{event.CustomSKU}}
}

// Reserve returns the events that reserve all lines or none. The last one is stock.reserved or
// stock.rejected. Lines of the same article are added up.
func (r Rules) Reserve(order string, lines []event.Line, available func(sku string) int64) []event.Event {
	items := total(lines)
	var events []event.Event
	var missing []event.Shortage
	for _, item := range items {
		pieces := available(item.SKU)
		shortage := item.Quantity - pieces
		switch {
		case shortage <= 0:
		case slices.Contains(r.MadeToOrder, item.SKU):
			events = append(events, event.StockReceived{SKU: item.SKU, Quantity: shortage, Reference: "made for " + order})
		default:
			missing = append(missing, event.Shortage{SKU: item.SKU, Wanted: item.Quantity, Available: pieces})
		}
	}
	if len(missing) > 0 {
		return []event.Event{event.StockRejected{OrderID: order, Missing: missing}}
	}
	return append(events, event.StockReserved{OrderID: order, Lines: items})
}

// total adds up the lines of each article, in order of first appearance.
func total(lines []event.Line) []event.Item {
	var items []event.Item
	for _, line := range lines {
		i := slices.IndexFunc(items, func(item event.Item) bool { return item.SKU == line.SKU })
		if i < 0 {
			items = append(items, event.Item{SKU: line.SKU, Quantity: line.Quantity})
			continue
		}
		items[i].Quantity += line.Quantity
	}
	return items
}
