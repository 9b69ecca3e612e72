package audit

import (
	"strings"

	"github.com/stela-db/stela/services/event"
)

// The event types.
const (
	orderSubmitted         = "order.submitted"
	orderCancel            = "order.cancel"
	orderPlaced            = "order.placed"
	orderRejected          = "order.rejected"
	orderCancelRequested   = "order.cancel_requested"
	orderPaid              = "order.paid"
	orderDeclined          = "order.declined"
	orderStockConfirmed    = "order.stock_confirmed"
	orderStockRejected     = "order.stock_rejected"
	orderShipped           = "order.shipped"
	orderCancelled         = "order.cancelled"
	orderCancelRefused     = "order.cancel_refused"
	orderRefunded          = "order.refunded"
	paymentRequested       = "payment.requested"
	paymentCaptured        = "payment.captured"
	paymentDeclined        = "payment.declined"
	paymentRefundRequested = "payment.refund_requested"
	paymentRefunded        = "payment.refunded"
	stockReceived          = "stock.received"
	stockAdjusted          = "stock.adjusted"
	stockReserved          = "stock.reserved"
	stockRejected          = "stock.rejected"
	stockReleased          = "stock.released"
	stockCommitted         = "stock.committed"
	stockCancelled         = "stock.cancelled"
	shipmentPrepared       = "shipment.prepared"
	shipmentDispatched     = "shipment.dispatched"
	shipmentCancelled      = "shipment.cancelled"
	shipmentCancelRefused  = "shipment.cancel_refused"

	// foreignOrder stands for a record that another program wrote to order-events.
	foreignOrder = "foreign order"
	// idTaken stands for an order.rejected that ends only a submission, because a foreign order
	// was placed under its id first.
	idTaken = "order.rejected (id_taken)"
)

// anyOf is a choice of event types.
type anyOf []string

func (kinds anyOf) String() string { return strings.Join(kinds, " or ") }

// A rule says how an event relates to the other events of its order.
type rule struct {
	topic string
	// causes are the types that its cause may have. An event without any starts from a request.
	causes anyOf
	// after must precede it in its stream, and none of notAfter may.
	after    string
	notAfter anyOf
	// repeats says that an order may have it more than once.
	repeats bool
	// next are the steps that the order needs before it has ended. The choices of a step share a topic.
	next []anyOf
}

// rules describe the life of an order.
var rules = map[string]rule{
	orderSubmitted: {topic: event.OrderCommands, next: []anyOf{{orderPlaced, orderRejected}}},
	orderCancel: {
		topic:   event.OrderCommands,
		repeats: true,
		next:    []anyOf{{orderCancelRequested, orderRejected, idTaken}},
	},
	foreignOrder: {topic: event.OrderEvents, next: []anyOf{{orderPlaced, orderRejected}}},
	orderPlaced: {
		topic:    event.OrderEvents,
		causes:   anyOf{orderSubmitted, foreignOrder},
		notAfter: anyOf{orderRejected},
		next:     []anyOf{{paymentRequested, paymentRefundRequested}},
	},
	idTaken:       {topic: event.OrderEvents, causes: anyOf{orderSubmitted}, after: orderPlaced},
	orderRejected: {topic: event.OrderEvents, causes: anyOf{orderSubmitted}, notAfter: anyOf{orderPlaced}},
	orderCancelRequested: {
		topic:  event.OrderEvents,
		causes: anyOf{orderCancel, orderPlaced},
		next:   []anyOf{{shipmentCancelled, shipmentCancelRefused}},
	},
	orderPaid:           {topic: event.OrderEvents, causes: anyOf{paymentCaptured}, after: orderPlaced},
	orderDeclined:       {topic: event.OrderEvents, causes: anyOf{paymentDeclined}, after: orderPlaced},
	orderStockConfirmed: {topic: event.OrderEvents, causes: anyOf{stockReserved}, after: orderPlaced},
	orderStockRejected:  {topic: event.OrderEvents, causes: anyOf{stockRejected}, after: orderPlaced},
	orderShipped: {
		topic:    event.OrderEvents,
		causes:   anyOf{shipmentDispatched},
		after:    orderPlaced,
		notAfter: anyOf{orderCancelled},
	},
	orderCancelled: {topic: event.OrderEvents, causes: anyOf{shipmentCancelled}, notAfter: anyOf{orderShipped}},
	orderCancelRefused: {
		topic:  event.OrderEvents,
		causes: anyOf{shipmentCancelRefused},
		after:  orderCancelRequested,
	},
	orderRefunded: {topic: event.OrderEvents, causes: anyOf{paymentRefunded}},
	paymentRequested: {
		topic:    event.PaymentEvents,
		causes:   anyOf{orderPlaced},
		notAfter: anyOf{paymentRefundRequested},
		next:     []anyOf{{paymentCaptured, paymentDeclined, paymentRefundRequested}},
	},
	paymentCaptured: {
		topic:    event.PaymentEvents,
		causes:   anyOf{paymentRequested},
		after:    paymentRequested,
		notAfter: anyOf{paymentDeclined, paymentRefundRequested},
		next:     []anyOf{{stockReserved, stockRejected, stockCancelled}, {shipmentPrepared, shipmentCancelled}, {orderPaid}},
	},
	paymentDeclined: {
		topic:    event.PaymentEvents,
		causes:   anyOf{paymentRequested},
		after:    paymentRequested,
		notAfter: anyOf{paymentCaptured, paymentRefundRequested},
		next:     []anyOf{{orderDeclined}},
	},
	paymentRefundRequested: {
		topic:  event.PaymentEvents,
		causes: anyOf{stockRejected, shipmentCancelled, paymentRequested},
		next:   []anyOf{{paymentRefunded}},
	},
	paymentRefunded: {
		topic:  event.PaymentEvents,
		causes: anyOf{paymentRefundRequested},
		after:  paymentRefundRequested,
		next:   []anyOf{{orderRefunded}},
	},
	stockReceived: {topic: event.InventoryEvents, causes: anyOf{paymentCaptured}},
	stockAdjusted: {topic: event.InventoryEvents},
	stockReserved: {
		topic:    event.InventoryEvents,
		causes:   anyOf{paymentCaptured},
		notAfter: anyOf{stockRejected, stockCancelled},
		next:     []anyOf{{shipmentDispatched, shipmentCancelled}, {orderStockConfirmed}},
	},
	stockRejected: {
		topic:    event.InventoryEvents,
		causes:   anyOf{paymentCaptured},
		notAfter: anyOf{stockReserved, stockCancelled},
		next:     []anyOf{{shipmentCancelled}, {orderStockRejected}},
	},
	stockReleased: {
		topic:    event.InventoryEvents,
		causes:   anyOf{shipmentCancelled},
		after:    stockReserved,
		notAfter: anyOf{stockCommitted},
	},
	stockCommitted: {
		topic:    event.InventoryEvents,
		causes:   anyOf{shipmentDispatched},
		after:    stockReserved,
		notAfter: anyOf{stockReleased},
	},
	stockCancelled: {
		topic:    event.InventoryEvents,
		causes:   anyOf{shipmentCancelled},
		notAfter: anyOf{stockReserved, stockRejected},
	},
	shipmentPrepared: {
		topic:    event.ShippingEvents,
		causes:   anyOf{paymentCaptured, stockReserved},
		notAfter: anyOf{shipmentCancelled},
	},
	shipmentDispatched: {
		topic:    event.ShippingEvents,
		causes:   anyOf{stockReserved},
		after:    shipmentPrepared,
		notAfter: anyOf{shipmentCancelled},
		next:     []anyOf{{stockCommitted}, {orderShipped}},
	},
	shipmentCancelled: {
		topic:    event.ShippingEvents,
		causes:   anyOf{stockRejected, orderCancelRequested},
		notAfter: anyOf{shipmentDispatched},
		next:     []anyOf{{paymentRefundRequested, paymentDeclined}, {stockReleased, stockRejected, stockCancelled}, {orderCancelled}},
	},
	shipmentCancelRefused: {
		topic:  event.ShippingEvents,
		causes: anyOf{orderCancelRequested},
		after:  shipmentDispatched,
		next:   []anyOf{{orderCancelRefused}},
	},
}
