package audit

import (
	"maps"
	"slices"

	"github.com/stela-db/stela/services/event"
)

// A warehouse is the stock after the events of its stream that were read so far.
type warehouse struct {
	articles map[string]*Article
	booked   map[booking]*fact
	// incomplete says that events were erased, so the balances are unknown.
	incomplete bool
}

// A booking identifies a delivery or a correction.
type booking struct{ kind, sku, reference string }

func (a *auditor) warehouse(name string) *warehouse {
	if a.warehouses[name] == nil {
		a.warehouses[name] = &warehouse{articles: map[string]*Article{}, booked: map[booking]*fact{}}
	}
	return a.warehouses[name]
}

// moveStock applies an event to its warehouse.
func (a *auditor) moveStock(f *fact, data event.Event) {
	if a.warehouse(f.stream).incomplete {
		return
	}
	switch e := data.(type) {
	case event.StockReceived:
		a.checkQuantity(f, e.SKU, e.Quantity)
		a.book(f, e.SKU, e.Reference)
		a.addAvailable(f, e.SKU, e.Quantity).Received += e.Quantity
	case event.StockAdjusted:
		a.book(f, e.SKU, e.Reference)
		a.addAvailable(f, e.SKU, e.Delta).Adjusted += e.Delta
	case event.StockRejected:
		isShort := func(s event.Shortage) bool { return a.article(f, s.SKU).Available < s.Wanted }
		if !slices.ContainsFunc(e.Missing, isShort) {
			a.blame(Stock, f, "names no article that was short")
		}
	}
	for _, item := range f.items {
		a.checkQuantity(f, item.SKU, item.Quantity)
		switch f.kind {
		case stockReserved:
			a.addAvailable(f, item.SKU, -item.Quantity).Reserved += item.Quantity
		case stockReleased:
			a.addAvailable(f, item.SKU, item.Quantity).Reserved -= item.Quantity
		case stockCommitted:
			article := a.article(f, item.SKU)
			article.Reserved -= item.Quantity
			article.Committed += item.Quantity
		}
	}
}

// article returns an article of the event's warehouse.
func (a *auditor) article(f *fact, sku string) *Article {
	articles := a.warehouse(f.stream).articles
	if articles[sku] == nil {
		articles[sku] = &Article{Warehouse: f.stream, SKU: sku}
	}
	return articles[sku]
}

func (a *auditor) addAvailable(f *fact, sku string, pieces int64) *Article {
	article := a.article(f, sku)
	if article.Available += pieces; pieces < 0 && article.Available < 0 {
		a.blame(Stock, f, "leaves %d pieces of %s", article.Available, sku)
	}
	return article
}

func (a *auditor) checkQuantity(f *fact, sku string, pieces int64) {
	if pieces < 1 {
		a.blame(Stock, f, "has %d pieces of %s", pieces, sku)
	}
}

// book checks that a delivery or a correction counts once.
func (a *auditor) book(f *fact, sku, reference string) {
	booked, key := a.warehouse(f.stream).booked, booking{f.kind, sku, reference}
	if earlier := booked[key]; earlier != nil && reference != "" {
		a.blame(Stock, f, "repeats the reference %q of %v", reference, earlier)
	}
	booked[key] = f
}

// checkItems checks that the same pieces were ordered, paid, reserved, and released or dispatched.
func (a *auditor) checkItems(o order) {
	var source *fact
	if placed := o.find(orderPlaced); placed != nil {
		// A foreign order may have taken the id of a submission, so only the cause is compared.
		if cause := a.causeOf(placed); cause.hasData() && cause.kind == orderSubmitted {
			source = cause
		}
	}
	for _, kind := range []string{orderPlaced, paymentCaptured, stockReserved, stockReleased, stockCommitted} {
		f := o.find(kind)
		if !f.hasData() {
			continue
		}
		if source != nil && !maps.Equal(piecesOf(f), piecesOf(source)) {
			a.blame(Stock, f, "has the pieces %v, but %s has %v", f.items, source.kind, source.items)
		}
		source = f
	}
}

func piecesOf(f *fact) map[string]int64 {
	pieces := map[string]int64{}
	for _, item := range f.items {
		pieces[item.SKU] += item.Quantity
	}
	return pieces
}

func (a *auditor) reportStock() {
	for _, w := range a.warehouses {
		if w.incomplete {
			continue
		}
		for _, article := range w.articles {
			a.report.Stock = append(a.report.Stock, *article)
		}
	}
}
