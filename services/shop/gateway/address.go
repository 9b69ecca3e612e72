package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/internal/fastjson"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

// What a response has in place of an address that cannot be read.
const (
	AddressForgotten   = `{"$forgotten":true}`
	AddressUnavailable = `{"$unavailable":true}`
)

// addressTimeout is short, so that orders stay readable while the log does not respond.
const addressTimeout = time.Second

// watchKeys creates the key topic and keeps the cached keys current until ctx ends. Orders without
// an address do not depend on it.
func (g *Gateway) watchKeys(ctx context.Context) {
	if err := framework.EnsureTopics(ctx, g.config.Client, []client.Topic{g.keys.Topic()}, g.config.Logger); err != nil {
		g.config.Logger.Error("orders with an address cannot be accepted", "error", err)
		return
	}
	close(g.keysReady)
	g.keys.Watch(ctx, g.config.Client)
}

// encrypt returns an address as the log stores it.
func (g *Gateway) encrypt(ctx context.Context, shipTo json.RawMessage, customer string) (json.RawMessage, error) {
	if len(shipTo) == 0 {
		return shipTo, nil
	}
	select {
	case <-g.keysReady:
	case <-ctx.Done():
		return nil, g.keyProblem(ctx.Err())
	}
	data, err := g.keys.Marshal(ctx, customer, struct {
		ShipTo personal.Value[json.RawMessage] `personal:"stream"`
	}{personal.Of(shipTo)})
	if err != nil {
		return nil, g.keyProblem(err)
	}
	var encrypted struct{ ShipTo json.RawMessage }
	err = fastjson.Unmarshal(data, &encrypted)
	return encrypted.ShipTo, err
}

func (g *Gateway) keyProblem(err error) error {
	if errors.Is(err, personal.ErrNoPerson) {
		return web.NewProblem(http.StatusBadRequest,
			"customerId: expected no control characters and at most 256 bytes of UTF-8 in an order with an address")
	}
	g.config.Logger.Warn("a customer's key is unavailable", "error", err)
	return web.NewProblem(http.StatusServiceUnavailable,
		"the log is not responding, or the gateway cannot use topic %s", event.OrderKeys).WithRetryAfter(1)
}

// decrypt returns the plaintext of a stored address, or personal.ErrForgotten.
func (g *Gateway) decrypt(ctx context.Context, stored json.RawMessage, customer string) (json.RawMessage, error) {
	if !event.IsEncrypted(stored, customer) {
		return stored, nil
	}
	var value personal.Value[json.RawMessage]
	if err := g.keys.Unmarshal(ctx, stored, &value); err != nil {
		return nil, err
	}
	return value.Get()
}

// checkAddress returns an error unless a request repeats a stored address. Any address repeats a
// forgotten one.
func (g *Gateway) checkAddress(ctx context.Context, stored json.RawMessage, request event.OrderSubmitted) error {
	plain, err := g.decrypt(ctx, stored, request.CustomerID)
	switch {
	case errors.Is(err, personal.ErrForgotten):
		return nil
	case err != nil:
		return g.keyProblem(err)
	case string(plain) != string(request.ShipTo):
		return conflictProblem(request.OrderID)
	}
	return nil
}

// reveal returns a stored address for a response, or nil if the caller may not decrypt it.
func (g *Gateway) reveal(ctx context.Context, r *web.Request, stored json.RawMessage, customer string) json.RawMessage {
	if event.IsEncrypted(stored, customer) && !r.MayRead(event.OrderKeys) {
		return nil
	}
	plain, err := g.decrypt(ctx, stored, customer)
	switch {
	case errors.Is(err, personal.ErrForgotten):
		return json.RawMessage(AddressForgotten)
	case err != nil:
		return json.RawMessage(AddressUnavailable)
	}
	return plain
}

// addAddress reads an order's address from the log, since the read model holds none.
func (g *Gateway) addAddress(r *web.Request, view *api.View) {
	if !view.HasAddress {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), addressTimeout)
	defer cancel()
	commands, err := g.readStream(ctx, event.OrderCommands, view.OrderID)
	if err != nil {
		view.ShipTo = json.RawMessage(AddressUnavailable)
	}
	for _, e := range commands {
		if submitted, ok := e.Data.(event.OrderSubmitted); ok {
			view.ShipTo = g.reveal(ctx, r, submitted.ShipTo, submitted.CustomerID)
			return
		}
	}
}

// revealIn returns an event's data with its address decrypted, if the caller may see it.
func (g *Gateway) revealIn(r *web.Request, data []byte) []byte {
	var order struct {
		CustomerID string
		ShipTo     json.RawMessage
	}
	if json.Unmarshal(data, &order) != nil || len(order.ShipTo) == 0 {
		return data
	}
	ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
	defer cancel()
	if plain := g.reveal(ctx, r, order.ShipTo, order.CustomerID); plain != nil {
		return bytes.Replace(data, order.ShipTo, plain, 1)
	}
	return data
}
