package query

import "github.com/stela-db/stela/services/shop/api"

type (
	// Document is [api.Document].
	//
	// Deprecated: use [api.Document].
	Document = api.Document
	// Command is [api.Command].
	//
	// Deprecated: use [api.Command].
	Command = api.Command
	// Order is [api.Order].
	//
	// Deprecated: use [api.Order].
	Order = api.Order
	// Payment is [api.Payment].
	//
	// Deprecated: use [api.Payment].
	Payment = api.Payment
	// Stock is [api.Stock].
	//
	// Deprecated: use [api.Stock].
	Stock = api.Stock
	// Shipment is [api.Shipment].
	//
	// Deprecated: use [api.Shipment].
	Shipment = api.Shipment
	// Money is [api.Money].
	//
	// Deprecated: use [api.Money].
	Money = api.Money
	// ViewLine is [api.ViewLine].
	//
	// Deprecated: use [api.ViewLine].
	ViewLine = api.ViewLine
	// View is [api.View].
	//
	// Deprecated: use [api.View].
	View = api.View
	// ViewPayment is [api.ViewPayment].
	//
	// Deprecated: use [api.ViewPayment].
	ViewPayment = api.ViewPayment
	// ViewStock is [api.ViewStock].
	//
	// Deprecated: use [api.ViewStock].
	ViewStock = api.ViewStock
	// ViewShipment is [api.ViewShipment].
	//
	// Deprecated: use [api.ViewShipment].
	ViewShipment = api.ViewShipment
	// Token is [api.Token].
	//
	// Deprecated: use [api.Token].
	Token = api.Token
	// Position is [api.Position].
	//
	// Deprecated: use [api.Position].
	Position = api.Position
	// StockRow is [api.StockRow].
	//
	// Deprecated: use [api.StockRow].
	StockRow = api.StockRow
	// StockView is [api.StockView].
	//
	// Deprecated: use [api.StockView].
	StockView = api.StockView
)

// The statuses of an order, and the limit of a wait.
//
// Deprecated: use those of package api.
const (
	Submitted       = api.Submitted
	Rejected        = api.Rejected
	Placed          = api.Placed
	AwaitingPayment = api.AwaitingPayment
	Declined        = api.Declined
	Paid            = api.Paid
	Confirmed       = api.Confirmed
	Shipped         = api.Shipped
	Cancelling      = api.Cancelling
	Cancelled       = api.Cancelled
	Refunded        = api.Refunded
	MaxWait         = api.MaxWait
)

// The functions on those types.
//
// Deprecated: use those of package api.
var (
	Statuses      = api.Statuses
	IsFinal       = api.IsFinal
	FormatToken   = api.FormatToken
	ParseToken    = api.ParseToken
	ErasedProblem = api.ErasedProblem
)
