package gateway

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"unicode/utf8"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/internal/jsonbody"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

const (
	maxReasonRunes = 256
	defaultReason  = "customer_request"
)

// CancelRequest is the optional body of a cancellation.
type CancelRequest struct {
	Reason string `json:"reason,omitempty"`
}

// A Cancellation is the response to a request to cancel an order.
type Cancellation struct {
	OrderID   string `json:"orderId"`
	Status    string `json:"status"`    // of the order when the request arrived
	Duplicate bool   `json:"duplicate"` // the order was already cancelled, or that was already requested
}

// cancel appends order.cancel, once per order. It reads only the log, so it works while the services
// are down. Shipping decides later whether the request has come in time.
func (g *Gateway) cancel(r *web.Request) error {
	var body CancelRequest
	if len(r.Body()) > 0 {
		if err := jsonbody.Decode(r, &body); err != nil {
			return err
		}
	}
	if utf8.RuneCountInString(body.Reason) > maxReasonRunes {
		return web.NewProblem(http.StatusBadRequest, "reason: expected at most %d characters", maxReasonRunes)
	}
	request := event.OrderCancel{OrderID: r.Name("id"), Reason: cmp.Or(body.Reason, defaultReason)}
	if !event.IsOrderID(request.OrderID) {
		return web.NewProblem(http.StatusNotFound, "no such order: %.80q", request.OrderID)
	}
	ctx, stop := writeContext(r)
	defer stop()
	unknown := false
	for {
		err := g.tryCancel(ctx, r, request, &unknown)
		_, again := errors.AsType[*client.ConflictError](err)
		if errors.Is(err, client.ErrLostHistory) { // The gateway keeps no versions between attempts.
			g.config.Client.AcceptHistory()
			again = true
		}
		if !again || ctx.Err() != nil {
			return writeProblem(ctx, err, unknown)
		}
	}
}

// tryCancel sets unknown once the log may have the request.
func (g *Gateway) tryCancel(ctx context.Context, r *web.Request, request event.OrderCancel, unknown *bool) error {
	id := request.OrderID
	events, err := g.ownEvents(ctx, id)
	if err != nil {
		return err
	}
	d := fold(events)
	if d.Contested() {
		*d = d.Select(false)
	}
	if d.Command == nil && d.Order == nil {
		return web.NewProblem(http.StatusNotFound, "no such order: %q", id)
	}
	view := d.View(id, g.config.Now())
	response := Cancellation{OrderID: id, Status: view.Status}
	switch view.Status {
	case api.Shipped:
		return web.NewProblem(http.StatusConflict, "order %s has already shipped and cannot be cancelled", id)
	case api.Rejected, api.Declined:
		if !r.MayRead(event.OrderEvents) {
			return web.NewProblem(http.StatusConflict, "order %s has ended, so there is nothing to cancel", id)
		}
		return web.NewProblem(http.StatusConflict, "order %s is %s (%s), so there is nothing to cancel", id, view.Status, view.Reason)
	case api.Cancelling, api.Cancelled, api.Refunded:
		response.Duplicate = true
		return r.JSON(http.StatusOK, response)
	}
	expected, eventID := client.ExpectNone, event.StepID(event.Gateway, "cancel", id)
	for _, e := range events {
		if stored, ok := e.Data.(event.OrderCancel); ok {
			response.Duplicate, eventID, request = true, e.ID, stored // The log then responds with the position of that event.
			break
		}
		if e.Topic == event.OrderCommands {
			expected = client.Expected(e.Version)
		}
	}
	wire, err := g.encode(r, id, eventID, request)
	if err != nil {
		return err
	}
	appended, err := g.appendCommand(ctx, id, expected, wire)
	if err != nil {
		*unknown = *unknown || mayBeStored(err)
		return err
	}
	r.SetHeader("Consistency-Token", g.tokenOf(appended))
	return r.JSON(http.StatusAccepted, response)
}
