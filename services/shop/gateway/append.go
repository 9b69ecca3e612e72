package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

// appendOrder appends the order to the log once and returns the token of its position.
func (g *Gateway) appendOrder(r *web.Request, submitted event.OrderSubmitted, key string) (token string, err error) {
	ctx, stop := writeContext(r)
	defer stop()
	unknown := false
	defer func() { err = writeProblem(ctx, err, unknown) }()
	if err := g.checkExistingOrder(ctx, submitted, key); err != nil {
		return "", err
	}
	stored := submitted
	if stored.ShipTo, err = g.encrypt(ctx, submitted.ShipTo, submitted.CustomerID); err != nil {
		return "", err
	}
	if stored.RequestHash, err = requestHash(submitted, stored.ShipTo); err != nil {
		return "", err
	}
	wire, err := g.encode(r, stored.OrderID, event.ID(event.Gateway, stored.OrderID+" "+key+" "+stored.RequestHash, 0), stored)
	if err != nil {
		return "", err
	}
	appended, err := g.appendCommand(ctx, submitted.OrderID, client.ExpectNone, wire)
	unknown = mayBeStored(err)
	if _, ok := errors.AsType[*client.ConflictError](err); ok {
		var first client.Event
		if first, err = g.matchIdempotentOrder(ctx, submitted); err == nil {
			wire.ID, wire.Data = first.ID, first.Data
			appended, err = g.appendCommand(ctx, submitted.OrderID, client.ExpectNone, wire) // a duplicate: returns its position
		}
	}
	return g.tokenOf(appended), err
}

// requestHash hashes a request with its address as the log stores it. A hash of the plaintext would
// confirm a guessed address after the customer was forgotten. Gateways of all releases compare this
// hash, so the encoding must not change.
func requestHash(request event.OrderSubmitted, storedAddress json.RawMessage) (string, error) {
	request.ShipTo, request.MinorDigits = storedAddress, nil
	canonical, err := json.Marshal(request)
	sum := sha256.Sum256(canonical)
	return hex.EncodeToString(sum[:]), err
}

// encode returns a command for order-commands. It is its own cause.
func (g *Gateway) encode(r *web.Request, order, id string, command event.Event) (client.Event, error) {
	return framework.Encode(&event.StoredEvent{
		ID: id, Type: command.EventType(), Source: event.Source(event.Gateway), Stream: order, Time: g.config.Now().UTC(),
		Correlation: id, Causation: id, Data: command,
		TraceParent: cmp.Or(spans.TraceParent(r.Context()), traceParent(r.Header(spans.Header))),
	})
}

func (g *Gateway) tokenOf(appended client.AppendResult) string {
	return g.config.Client.MarkHistory(api.FormatToken(api.Token{Topic: event.OrderCommands, Partition: appended.Partition, Offset: appended.FirstOffset}))
}

// checkExistingOrder rejects an order whose id was placed with other content. This also covers orders from outside,
// which are not in order-commands. An id that was derived from customer and key is unique and is not checked.
func (g *Gateway) checkExistingOrder(ctx context.Context, submitted event.OrderSubmitted, key string) error {
	if submitted.OrderID == event.OrderID(submitted.CustomerID, key) {
		return nil
	}
	events, _, err := g.config.Client.Stream(event.OrderEvents, submitted.OrderID).Read(ctx, client.ReadRequest{})
	if errors.Is(err, client.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if slices.ContainsFunc(events, isErasure) {
		return api.ErasedProblem(submitted.OrderID)
	}
	for _, e := range decode(event.OrderEvents, submitted.OrderID, events) {
		if placed, ok := e.Data.(event.OrderPlaced); ok {
			if !placed.Matches(submitted) {
				return conflictProblem(submitted.OrderID)
			}
			return g.checkAddress(ctx, placed.ShipTo, submitted)
		}
	}
	return nil
}

func conflictProblem(order string) error {
	return web.NewProblem(http.StatusUnprocessableEntity, "order %s already exists with other content", order)
}

// matchIdempotentOrder compares a request with the one that created the order, and returns its event.
func (g *Gateway) matchIdempotentOrder(ctx context.Context, submitted event.OrderSubmitted) (client.Event, error) {
	events, _, err := g.config.Client.Stream(event.OrderCommands, submitted.OrderID).Read(ctx, client.ReadRequest{Limit: 1})
	if err != nil {
		return client.Event{}, err
	}
	if slices.ContainsFunc(events, isErasure) {
		return client.Event{}, api.ErasedProblem(submitted.OrderID)
	}
	var first event.OrderSubmitted
	if len(events) == 0 || json.Unmarshal(events[0].Data, &first) != nil {
		return client.Event{}, conflictProblem(submitted.OrderID)
	}
	if hash, err := requestHash(submitted, first.ShipTo); err != nil || hash != first.RequestHash {
		return client.Event{}, conflictProblem(submitted.OrderID)
	}
	return events[0], g.checkAddress(ctx, first.ShipTo, submitted)
}
