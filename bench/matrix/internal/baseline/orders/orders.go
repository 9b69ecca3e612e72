// Package orders is the baselines' module that takes an order through the other modules. It serves
// the routes of the shop's gateway that the matrix uses.
package orders

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/order"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/state"
)

// workers bounds the jobs in progress, as the event-driven payment service bounds its calls.
const workers = 64

// Modules are the calls to the other modules.
type Modules struct {
	Charge   baseline.Call[provider.Charge, provider.Entry]
	Refund   baseline.Call[string, provider.Entry]
	Reserve  baseline.Call[event.OrderPlaced, []event.Shortage]
	Stock    baseline.Call[string, int64]
	Dispatch baseline.Call[string, api.ViewShipment]
}

// A row is the current state of an order.
type row struct {
	Placed event.OrderPlaced
	View   api.View
}

var (
	rows    = state.NewTable[row]("order")
	jobs    = state.NewTable[bool]("job")
	history = state.NewTable[gateway.HistoryEvent]("history")

	catalogue = order.Catalogue{
		Currency: event.DefaultCurrency,
		Prices:   map[string]int64{baseline.Article: baseline.PriceMinor, baseline.SoldOut: baseline.PriceMinor},
	}
)

type service struct {
	*baseline.Program
	Modules
	slots chan struct{} // has an element for each job in progress
}

// Start adds the public API to a program and resumes the jobs in its database.
func Start(p *baseline.Program, modules Modules) error {
	s := &service{Program: p, Modules: modules, slots: make(chan struct{}, workers)}
	s.addRoutes()
	return p.Read(func(tx *state.Tx) {
		for key := range jobs.Scan(tx) {
			o, _ := rows.Get(tx, key...)
			s.finishLater(o)
		}
	})
}

// place stores an order, and either finishes it or leaves it to the job queue.
func (s *service) place(ctx context.Context, placed event.OrderPlaced) (api.View, error) {
	var o row
	var known bool
	err := s.Update(func(tx *state.Tx) {
		if o, known = rows.Get(tx, placed.OrderID); !known {
			o = newRow(placed)
			s.put(tx, &o, api.Placed, placed)
		}
	})
	// The order is on disk before the provider is called, so that every charge has an order.
	if err = errors.Join(err, s.Sync()); err != nil || known {
		return o.View, err
	}
	if s.Queue {
		s.finishLater(o)
		return o.View, nil
	}
	if err = s.finish(ctx, &o); err != nil && s.Resilient {
		if o.View.Status == api.Placed { // A charge that timed out may still happen.
			o.View.Status = api.Cancelling
		}
		s.finishLater(o)
	}
	return o.View, err
}

func (s *service) finishLater(o row) {
	go func() { // It ends with the order or with the process.
		s.slots <- struct{}{}
		defer func() { <-s.slots }()
		baseline.Repeat(func() error { return s.finish(context.Background(), &o) })
	}()
}

// finish takes an order to a final status. One sync is enough, since every step can be repeated.
func (s *service) finish(ctx context.Context, o *row) error {
	for !api.IsFinal(o.View.Status) {
		next := *o
		status, step, err := s.step(ctx, &next)
		if err != nil {
			return err
		}
		if err := s.Update(func(tx *state.Tx) { s.put(tx, &next, status, step) }); err != nil {
			return err
		}
		*o = next
	}
	return s.Sync()
}

// step makes an order's next call. It returns the new status and the entry for the audit table.
// After an error, the caller discards these and the row.
func (s *service) step(ctx context.Context, o *row) (string, event.Event, error) {
	id, view := o.Placed.OrderID, &o.View
	switch view.Status {
	case api.Placed:
		entry, err := s.Charge(ctx, provider.Charge{
			Key: id, AmountMinor: o.Placed.TotalMinor, Currency: o.Placed.Currency, Method: o.Placed.PaymentMethod,
		})
		view.Payment = paymentView(entry)
		if entry.Status != provider.Charged {
			return api.Declined, event.PaymentDeclined{OrderID: id, Code: entry.Code}, err
		}
		return api.Paid, event.PaymentCaptured{OrderID: id, AmountMinor: entry.AmountMinor, PSPRef: entry.Reference}, err
	case api.Paid:
		missing, err := s.Reserve(ctx, o.Placed)
		if len(missing) > 0 {
			view.Stock = &api.ViewStock{State: "rejected", Missing: missing}
			return api.Cancelling, event.StockRejected{OrderID: id, Missing: missing}, err
		}
		return api.Confirmed, event.StockReserved{OrderID: id, Lines: event.Items(o.Placed.Lines)}, err
	case api.Confirmed:
		parcel, err := s.Dispatch(ctx, id)
		view.Shipment = &parcel
		return api.Shipped, event.ShipmentDispatched{OrderID: id, ShipmentID: parcel.ShipmentID, Carrier: parcel.Carrier}, err
	default:
		entry, err := s.Refund(ctx, id)
		view.Payment = paymentView(entry)
		return api.Refunded, event.PaymentRefunded{OrderID: id, AmountMinor: entry.RefundedMinor, PSPRef: entry.Reference}, err
	}
}

// put writes an order's new status together with its job and its audit entry.
func (s *service) put(tx *state.Tx, o *row, status string, step event.Event) {
	id, now := o.Placed.OrderID, time.Now()
	o.View.Status, o.View.Updated = status, &now
	o.View.Version++
	rows.Put(tx, *o, id)
	if s.Queue && status == api.Placed {
		jobs.Put(tx, true, id)
	} else if s.Queue && api.IsFinal(status) {
		jobs.Delete(tx, id)
	}
	if s.History {
		data, _ := json.Marshal(step) // These events have only strings and numbers.
		entry := gateway.HistoryEvent{Type: step.EventType(), Time: now, Data: data}
		history.Put(tx, entry, id, strconv.FormatInt(o.View.Version, 10))
	}
}
