package event

// Stock is the number of pieces of an article in a warehouse.
type Stock struct {
	Available int64 `json:"available"`
	Reserved  int64 `json:"reserved"`
	Committed int64 `json:"committed"` // dispatched to customers
}

// A StockMove is a change of the stock of one article.
type StockMove struct {
	SKU   string
	Delta Stock
}

// Add returns the stock after a change.
func (s Stock) Add(by Stock) Stock {
	return Stock{Available: s.Available + by.Available, Reserved: s.Reserved + by.Reserved, Committed: s.Committed + by.Committed}
}

// StockMoves returns the changes of the stock by an event of a warehouse.
func StockMoves(data Event) []StockMove {
	switch e := data.(type) {
	case StockReceived:
		return []StockMove{{e.SKU, Stock{Available: e.Quantity}}}
	case StockAdjusted:
		return []StockMove{{e.SKU, Stock{Available: e.Delta}}}
	case StockReserved:
		return moves(e.Lines, func(n int64) Stock { return Stock{Available: -n, Reserved: n} })
	case StockReleased:
		return moves(e.Lines, func(n int64) Stock { return Stock{Available: n, Reserved: -n} })
	case StockCommitted:
		return moves(e.Lines, func(n int64) Stock { return Stock{Reserved: -n, Committed: n} })
	}
	return nil
}

func moves(items []Item, by func(quantity int64) Stock) []StockMove {
	list := make([]StockMove, 0, len(items))
	for _, item := range items {
		list = append(list, StockMove{item.SKU, by(item.Quantity)})
	}
	return list
}
