package query

import (
	"github.com/stela-db/stela/services/api"
)

// The types that the read model shares with the gateway. Package api describes them.
type (
	Document     = api.Document
	Command      = api.Command
	Order        = api.Order
	Payment      = api.Payment
	Stock        = api.Stock
	Shipment     = api.Shipment
	Money        = api.Money
	ViewLine     = api.ViewLine
	View         = api.View
	ViewPayment  = api.ViewPayment
	ViewStock    = api.ViewStock
	ViewShipment = api.ViewShipment
	Token        = api.Token
	Position     = api.Position
	StockRow     = api.StockRow
	StockView    = api.StockView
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
