package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/internal/jsonbody"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

const (
	maxPieces      = int64(1_000_000_000)
	maxSKURunes    = 64
	maxReasonRunes = 256
	commandTimeout = 10 * time.Second
)

// Serve adds the warehouse's routes to its service.
func (w *Warehouses) Serve(service *framework.Service) {
	s := server{w, service}
	service.Handle(http.MethodPost, "/v1/stock/{sku}/receive", s.postReceipt)
	service.Handle(http.MethodPost, "/v1/stock/{sku}/adjust", s.postCorrection)
}

type server struct {
	*Warehouses
	service *framework.Service
}

func (s server) postReceipt(r *web.Request) error {
	var body api.ReceiveRequest
	sku, key, err := s.parse(r, &body, &body.Warehouse)
	if err != nil {
		return err
	}
	if body.Quantity < 1 || body.Quantity > maxPieces {
		return web.NewProblem(http.StatusBadRequest, "quantity: expected 1 to %d", maxPieces)
	}
	wanted := event.StockReceived{SKU: sku, Quantity: body.Quantity, Reference: key}
	stored, wrote, err := submit(s, r, CommandReceive, key, wanted, s.receipts)
	if err != nil {
		return err
	}
	if stored != wanted {
		return web.NewProblem(http.StatusUnprocessableEntity, "Idempotency-Key %q was used for %d of %s", key, stored.Quantity, stored.SKU)
	}
	return r.JSON(http.StatusAccepted, api.Received{
		SKU: sku, Quantity: body.Quantity, Warehouse: s.rules.Warehouse, Reference: key, Duplicate: !wrote,
	})
}

func (s server) postCorrection(r *web.Request) error {
	var body api.AdjustRequest
	sku, key, err := s.parse(r, &body, &body.Warehouse)
	switch {
	case err != nil:
		return err
	case body.Delta == 0 || body.Delta < -maxPieces || body.Delta > maxPieces:
		return web.NewProblem(http.StatusBadRequest, "delta: expected -%d to %d, but not 0", maxPieces, maxPieces)
	case strings.TrimSpace(body.Reason) == "" || utf8.RuneCountInString(body.Reason) > maxReasonRunes:
		return web.NewProblem(http.StatusBadRequest,
			"reason: expected 1 to %d characters that say why the stock is corrected", maxReasonRunes)
	}
	wanted := event.StockAdjusted{SKU: sku, Delta: body.Delta, Reason: body.Reason, Reference: key}
	stored, wrote, err := submit(s, r, CommandAdjust, key, wanted, s.corrections)
	if err != nil {
		return err
	}
	if stored != wanted {
		return web.NewProblem(http.StatusUnprocessableEntity, "Idempotency-Key %q was used for %+d of %s with the reason %q", key, stored.Delta, stored.SKU, stored.Reason)
	}
	return r.JSON(http.StatusAccepted, api.Adjusted{
		SKU: sku, Delta: body.Delta, Reason: body.Reason, Warehouse: s.rules.Warehouse, Reference: key, Duplicate: !wrote,
	})
}

// parse decodes a request into body, of which warehouse is a field, and checks what both commands
// have in common.
func (s server) parse(r *web.Request, body any, warehouse *string) (sku, key string, err error) {
	sku, key = r.Name("sku"), r.Header("Idempotency-Key")
	switch err = jsonbody.Decode(r, body); {
	case err != nil:
	case *warehouse != "" && *warehouse != s.rules.Warehouse:
		err = web.NewProblem(http.StatusNotFound, "there is no warehouse %q", *warehouse)
	case sku == "" || utf8.RuneCountInString(sku) > maxSKURunes:
		err = web.NewProblem(http.StatusBadRequest, "sku: expected 1 to %d characters", maxSKURunes)
	case !utf8.ValidString(sku) || !utf8.ValidString(key):
		err = web.NewProblem(http.StatusBadRequest, "sku %q or Idempotency-Key %q is not UTF-8", sku, key)
	case key == "" || utf8.RuneCountInString(key) > 128:
		err = web.NewProblem(http.StatusBadRequest, "header Idempotency-Key: expected 1 to 128 characters, unique per request, and the same in retries")
	}
	return sku, key, err
}

// submit runs a command and returns the event that is stored under its key, which an earlier
// request may have written.
func submit[E any](s server, r *web.Request, name, key string, body E, rows framework.Rows[E]) (stored E, wrote bool, err error) {
	command, err := s.command(name, key, body)
	if err != nil {
		return stored, false, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), commandTimeout)
	defer cancel()
	result, err := s.service.Command(ctx, command)
	if err == nil || errors.Is(err, framework.ErrKeyReused) { // The caller says what the key was used for.
		err = s.service.Read(func(tx *state.Tx) error {
			stored, _ = rows.Read(tx, s.rules.Warehouse, key)
			return nil
		})
	}
	switch {
	case errors.Is(err, framework.ErrNotReady), errors.Is(err, context.DeadlineExceeded):
		err = web.NewProblem(http.StatusServiceUnavailable, "%v; retry with the same Idempotency-Key", err).WithRetryAfter(1)
	case errors.Is(err, framework.ErrParked):
		err = web.NewProblem(http.StatusServiceUnavailable, "the warehouse has parked events; see 'shop parked list %s'", event.Inventory)
	case result.Refusal == RefusalUnknownSKU:
		err = web.NewProblem(http.StatusNotFound, "%q: %s", r.Name("sku"), result.Refusal)
	case result.Refusal != "":
		err = web.NewProblem(http.StatusConflict, "%q: %s", r.Name("sku"), result.Refusal)
	case result.Wrote:
		a := result.Appended
		r.SetHeader("Consistency-Token", s.service.MarkToken(fmt.Sprintf("%s:%d:%d", event.InventoryEvents, a.Partition, a.LastOffset())))
	}
	return stored, result.Wrote, err
}

func (w *Warehouses) command(name, reference string, body any) (event.StoredEvent, error) {
	data, err := json.Marshal(body)
	if err != nil {
		return event.StoredEvent{}, err
	}
	in, err := w.NewCommand(name, w.rules.Warehouse, "", data)
	// A reference is free text, which NewCommand does not take as an id.
	in.ID = event.StepID(event.Inventory, name+" "+reference, w.rules.Warehouse)
	in.Correlation = in.ID
	return in, err
}

// Opening returns the commands that receive the opening stock. Each article has its own reference,
// so it is received once.
func (w *Warehouses) Opening(stock map[string]int64) ([]event.StoredEvent, error) {
	var commands []event.StoredEvent
	for _, sku := range slices.Sorted(maps.Keys(stock)) {
		e := event.StockReceived{SKU: sku, Quantity: stock[sku], Reference: "opening stock of " + sku}
		command, err := w.command(CommandReceive, e.Reference, e)
		if err != nil {
			return nil, fmt.Errorf("opening stock of %q: %w", sku, err)
		}
		commands = append(commands, command)
	}
	return commands, nil
}
