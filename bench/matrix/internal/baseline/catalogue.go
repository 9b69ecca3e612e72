package baseline

// The articles that all designs sell.
const (
	Article      = "BOOK"
	SoldOut      = "LAMP"      // has a price and no stock
	PriceMinor   = 2000        // of either article
	OpeningStock = 100_000_000 // of Article
)
