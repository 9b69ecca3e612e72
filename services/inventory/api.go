package inventory

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/services/api"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

const (
	maxReceipt     = int64(1_000_000_000)
	maxSKUBytes    = 64
	commandTimeout = 10 * time.Second
)

// The bodies of a receipt.
type (
	Received       = api.Received
	ReceiveRequest = api.ReceiveRequest
)

// Serve adds the warehouse's routes to its service.
func Serve(service *framework.Service, rules Rules) {
	service.Handle(http.MethodPost, "/v1/stock/{sku}/receive", func(r *web.Request) error {
		return receive(service, rules, r)
	})
}

func receive(service *framework.Service, rules Rules, r *web.Request) error {
	var body ReceiveRequest
	if err := r.DecodeJSON(&body); err != nil {
		return err
	}
	if body.Warehouse == "" {
		body.Warehouse = rules.Warehouse
	}
	sku, key := r.Name("sku"), r.Header("Idempotency-Key")
	switch {
	case body.Warehouse != rules.Warehouse:
		return web.NewProblem(http.StatusNotFound, "there is no warehouse %q", body.Warehouse)
	case body.Quantity < 1 || body.Quantity > maxReceipt:
		return web.NewProblem(http.StatusBadRequest, "quantity: expected 1 to %d", maxReceipt)
	case sku == "" || len(sku) > maxSKUBytes:
		return web.NewProblem(http.StatusBadRequest, "sku: expected 1 to %d characters", maxSKUBytes)
	case !utf8.ValidString(sku) || !utf8.ValidString(key):
		return web.NewProblem(http.StatusBadRequest, "sku %q or Idempotency-Key %q is not UTF-8", sku, key)
	case key == "" || len(key) > 128:
		return web.NewProblem(http.StatusBadRequest, "header Idempotency-Key: expected 1 to 128 characters, unique per receipt, and the same in retries")
	}
	ctx, cancel := context.WithTimeout(r.Context(), commandTimeout)
	defer cancel()
	command := Receive{SKU: sku, Quantity: body.Quantity, Reference: key}
	result, err := service.Command(ctx, ReceiveInput(body.Warehouse, command))
	if err != nil {
		if errors.Is(err, framework.ErrNotReady) || errors.Is(err, context.DeadlineExceeded) {
			return web.NewProblem(http.StatusServiceUnavailable, "%v; retry with the same Idempotency-Key", err).WithRetryAfter(1)
		}
		return err
	}
	var receipt Receipt
	if err := service.Read(func(tx *state.Tx) error {
		receipt, _ = GetReceipt(tx, body.Warehouse, key)
		return nil
	}); err != nil {
		return web.NewProblem(http.StatusServiceUnavailable, "%v", err).WithRetryAfter(1)
	}
	if receipt.SKU != sku || receipt.Quantity != body.Quantity {
		return web.NewProblem(http.StatusUnprocessableEntity, "Idempotency-Key %q was used for %d of %s", key, receipt.Quantity, receipt.SKU)
	}
	if result.Wrote {
		a := result.Appended
		r.SetHeader("Consistency-Token", fmt.Sprintf("%s:%d:%d", event.InventoryEvents, a.Partition, a.LastOffset()))
	}
	return r.JSON(http.StatusAccepted, Received{
		SKU: sku, Quantity: body.Quantity, Warehouse: body.Warehouse, Reference: key, Duplicate: !result.Wrote,
	})
}

// Opening returns the commands that receive the opening stock. Each article has its own reference, so it is received
// once.
func Opening(rules Rules, stock map[string]int64) []event.StoredEvent {
	var commands []event.StoredEvent
	for _, sku := range slices.Sorted(maps.Keys(stock)) {
		commands = append(commands, ReceiveInput(rules.Warehouse, Receive{SKU: sku, Quantity: stock[sku], Reference: "opening stock of " + sku}))
	}
	return commands
}
