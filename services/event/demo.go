package event

// DefaultPrices returns a small price list, in cents.
func DefaultPrices() map[string]int64 {
	return map[string]int64{"A": 1000, "B": 2500, "C": 12900, "BOOK": 1995, "LAMP": 4900, "CHAIR": 8950}
}

// DefaultOpening returns a large stock of everything in DefaultPrices.
func DefaultOpening() map[string]int64 {
	opening := map[string]int64{}
	for sku := range DefaultPrices() {
		opening[sku] = 100_000
	}
	return opening
}
