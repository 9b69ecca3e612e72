package query

import "github.com/stela-db/stela/services/api"

type (
	// Document is [api.Document].
	Document = api.Document
	// Command is [api.Command].
	Command = api.Command
	// Order is [api.Order].
	Order = api.Order
	// Payment is [api.Payment].
	Payment = api.Payment
	// Stock is [api.Stock].
	Stock = api.Stock
	// Shipment is [api.Shipment].
	Shipment = api.Shipment
	// Money is [api.Money].
	Money = api.Money
	// ViewLine is [api.ViewLine].
	ViewLine = api.ViewLine
	// View is [api.View].
	View = api.View
	// ViewPayment is [api.ViewPayment].
	ViewPayment = api.ViewPayment
	// ViewStock is [api.ViewStock].
	ViewStock = api.ViewStock
	// ViewShipment is [api.ViewShipment].
	ViewShipment = api.ViewShipment
	// Token is [api.Token].
	Token = api.Token
	// Position is [api.Position].
	Position = api.Position
	// StockRow is [api.StockRow].
	StockRow = api.StockRow
	// StockView is [api.StockView].
	StockView = api.StockView
)

// The statuses of an order, and the limit of a wait.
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
var (
	Statuses      = api.Statuses
	IsFinal       = api.IsFinal
	FormatToken   = api.FormatToken
	ParseToken    = api.ParseToken
	ErasedProblem = api.ErasedProblem
)
