package orders

import (
	"context"
	"net/http"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/order"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

func (s *service) addRoutes() {
	s.Web.Handle(http.MethodPost, "/v1/orders", s.submit)
	s.Web.Handle(http.MethodGet, "/v1/orders/{id}", s.get)
	s.Web.Handle(http.MethodGet, "/v1/orders/{id}/events", s.getHistory)
	s.Web.Handle(http.MethodGet, "/v1/stock/{sku}", s.getStock)
}

func (s *service) submit(r *web.Request) error {
	var body gateway.NewOrder
	if err := r.DecodeJSON(&body); err != nil {
		return err
	}
	submitted := event.OrderSubmitted{
		OrderID: event.OrderID(body.CustomerID, r.Header("Idempotency-Key")), CustomerID: body.CustomerID,
		Currency: catalogue.Currency, PaymentMethod: body.PaymentMethod,
	}
	for _, line := range body.Lines {
		submitted.Lines = append(submitted.Lines, event.RequestedLine{SKU: line.SKU, Quantity: line.Quantity})
	}
	priced := order.Price(catalogue, submitted)
	placed, ok := priced.(event.OrderPlaced)
	if !ok {
		return r.JSON(http.StatusUnprocessableEntity, priced)
	}
	view, err := s.place(context.WithoutCancel(r.Context()), placed)
	if err != nil {
		return err
	}
	return r.JSON(http.StatusOK, view)
}

func (s *service) get(r *web.Request) error {
	var o row
	var found bool
	if err := s.Read(func(tx *state.Tx) { o, found = rows.Get(tx, r.Name("id")) }); err != nil {
		return err
	}
	if !found {
		return web.NewProblem(http.StatusNotFound, "no such order: %q", r.Name("id"))
	}
	return r.JSON(http.StatusOK, o.View)
}

func (s *service) getHistory(r *web.Request) error {
	var entries []gateway.HistoryEvent
	if err := s.Read(func(tx *state.Tx) {
		for _, entry := range history.Scan(tx, r.Name("id")) {
			entries = append(entries, entry)
		}
	}); err != nil {
		return err
	}
	return r.JSON(http.StatusOK, entries)
}

func (s *service) getStock(r *web.Request) error {
	available, err := s.Stock(context.WithoutCancel(r.Context()), r.Name("sku"))
	if err != nil {
		return err
	}
	return r.JSON(http.StatusOK, map[string]int64{"available": available})
}

func newRow(placed event.OrderPlaced) row {
	view := api.View{
		OrderID: placed.OrderID, CustomerID: placed.CustomerID, Total: money(placed.TotalMinor), Submitted: new(time.Now()),
	}
	for _, line := range placed.Lines {
		view.Lines = append(view.Lines, api.ViewLine{SKU: line.SKU, Quantity: line.Quantity, UnitPrice: money(line.UnitPriceMinor)})
	}
	return row{Placed: placed, View: view}
}

func paymentView(entry provider.Entry) *api.ViewPayment {
	return &api.ViewPayment{
		Captured: money(entry.AmountMinor), Refunded: money(entry.RefundedMinor), Declined: entry.Code, Reference: entry.Reference,
	}
}

func money(minor int64) *api.Money { return &api.Money{Minor: minor, Currency: catalogue.Currency} }
