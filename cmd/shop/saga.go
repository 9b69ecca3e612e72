package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/services/framework"
)

// newSaga returns the command with which 'stela bench' runs its saga. bench/peers/restate-saga has the same steps.
func newSaga(t terminal) *cobra.Command {
	return &cobra.Command{
		Use: "saga PROVIDER -- FLAGS", Short: "Run the benchmark's saga", Hidden: true, Args: cobra.MinimumNArgs(1),
		Example: "  shop saga http://127.0.0.1:8081 -- --listen 127.0.0.1:8080",
		RunE: func(cmd *cobra.Command, args []string) error {
			p := sagaProvider{args[0], &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1000}}}
			components := []framework.Component{sagaOrders(p), sagaPayments(p), sagaStock(), sagaShipments()}
			program := framework.Program{Name: "saga", Out: t.Out, Err: t.Err, Getenv: func(string) string { return "" }}
			if program.RunAll(cmd.Context(), "saga", components, args[1:]) != 0 {
				return errors.New("the saga has failed")
			}
			return nil
		},
	}
}

// A sagaOrder is the data of every command, event and call of the saga.
type sagaOrder struct {
	ID          string `json:"id"`
	SKU         string `json:"sku"`
	Cents       int    `json:"cents"`
	Reservation int    `json:"reservation,omitempty"` // counts the orders of its article, from 1
}

// sagaState is the state of an order, a payment or a shipment.
type sagaState struct{ Step string }

func sagaOrders(p sagaProvider) framework.Component {
	type placed sagaOrder
	type completed sagaOrder
	c := framework.NewEntity[sagaState]("orders")
	framework.Event(c, "placed", func(s *sagaState, _ placed) { s.Step = "placed" })
	framework.Event(c, "completed", func(s *sagaState, _ completed) { s.Step = "completed" })
	confirm := framework.NewCall(c, "confirm", p.sender("confirm"), func(*framework.Decider, sagaState, sagaOrder, bool) error { return nil })
	framework.Command(c, "place", func(d *framework.Decider, _ sagaState, o sagaOrder) error { return d.Append(placed(o)) })
	framework.On(c, "shipments", "shipped", nil, func(d *framework.Decider, _ sagaState, o sagaOrder) error {
		confirm.Start(d, o)
		return d.Append(completed(o))
	})
	return c
}

func sagaPayments(p sagaProvider) framework.Component {
	type requested sagaOrder
	type captured sagaOrder
	c := framework.NewEntity[sagaState]("payments")
	framework.Event(c, "requested", func(s *sagaState, _ requested) { s.Step = "requested" })
	framework.Event(c, "captured", func(s *sagaState, _ captured) { s.Step = "captured" })
	charge := framework.NewCall(c, "charge", p.sender("charge"), func(d *framework.Decider, _ sagaState, o sagaOrder, _ bool) error {
		return d.Append(captured(o))
	})
	framework.On(c, "orders", "placed", nil, func(d *framework.Decider, _ sagaState, o sagaOrder) error {
		charge.Start(d, o)
		return d.Append(requested(o))
	})
	return c
}

func sagaStock() framework.Component {
	type reserved sagaOrder
	type stock struct{ Reserved int }
	c := framework.NewEntity[stock]("stock")
	framework.Event(c, "reserved", func(s *stock, _ reserved) { s.Reserved++ })
	c.RouteByMember("sku", "payments")
	framework.On(c, "payments", "captured", nil, func(d *framework.Decider, s stock, o sagaOrder) error {
		o.Reservation = s.Reserved + 1
		return d.Append(reserved(o))
	})
	return c
}

func sagaShipments() framework.Component {
	type shipped sagaOrder
	c := framework.NewEntity[sagaState]("shipments")
	framework.Event(c, "shipped", func(s *sagaState, _ shipped) { s.Step = "shipped" })
	c.RouteByMember("id", "stock")
	framework.On(c, "stock", "reserved", nil, func(d *framework.Decider, _ sagaState, o sagaOrder) error { return d.Append(shipped(o)) })
	return c
}

// A sagaProvider is the client of the benchmark's HTTP server, which charges and confirms orders.
type sagaProvider struct {
	url string
	web *http.Client
}

func (p sagaProvider) sender(call string) func(context.Context, string, sagaOrder) (bool, error) {
	return func(ctx context.Context, key string, o sagaOrder) (bool, error) {
		body, err := json.Marshal(o)
		if err != nil {
			return false, err
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url+"/"+call, bytes.NewReader(body))
		if err != nil {
			return false, err
		}
		request.Header.Set("Idempotency-Key", key)
		response, err := p.web.Do(request)
		if err != nil {
			return false, err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusNoContent {
			return false, fmt.Errorf("%s: status %s", request.URL, response.Status)
		}
		return true, nil
	}
}
