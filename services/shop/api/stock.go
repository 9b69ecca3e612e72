package api

import (
	"github.com/stela-db/stela/services/event"
)

// Received is the response to a receipt.
type Received struct {
	SKU       string `json:"sku"`
	Quantity  int64  `json:"quantity"`
	Warehouse string `json:"warehouse"`
	Reference string `json:"reference"`
	Duplicate bool   `json:"duplicate"` // the reference was already received
}

// ReceiveRequest is the body of a receipt.
type ReceiveRequest struct {
	Quantity  int64  `json:"quantity"`
	Warehouse string `json:"warehouse,omitempty"`
}

// AdjustRequest is the body of a stock correction.
type AdjustRequest struct {
	Delta     int64  `json:"delta"` // is added to the available pieces
	Reason    string `json:"reason"`
	Warehouse string `json:"warehouse,omitempty"`
}

// Adjusted is the response to a stock correction.
type Adjusted struct {
	SKU       string `json:"sku"`
	Delta     int64  `json:"delta"`
	Reason    string `json:"reason"`
	Warehouse string `json:"warehouse"`
	Reference string `json:"reference"`
	Duplicate bool   `json:"duplicate"` // the correction was already made
}

// A StockRow is the stock of one article in one warehouse.
type StockRow struct {
	event.Stock
	Version int64 `json:"version"` // last event of the warehouse's stream
}

// A StockView is the stock of an article in the API.
type StockView struct {
	SKU       string `json:"sku"`
	Warehouse string `json:"warehouse"`
	StockRow
}
