package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/strictjson"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/internal/jsonbody"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

// Limits of a request.
const (
	maxKeyRunes      = 128
	maxCustomerRunes = 128
	maxSKURunes      = 64
	maxMethodRunes   = 64
	maxShipToBytes   = 8 << 10
	maxForward       = api.MaxWait + 5*time.Second
)

// NewOrder is the body of a submission.
type NewOrder struct {
	OrderID       string          `json:"orderId,omitempty"`
	CustomerID    string          `json:"customerId"`
	Lines         []NewLine       `json:"lines"`
	ShipTo        json.RawMessage `json:"shipTo,omitempty" like:"address shippingAddress shipAddress shipToAddress deliveryAddress deliverTo"`
	PaymentMethod string          `json:"paymentMethod,omitempty" like:"payment payMethod paymentType"`
	Currency      string          `json:"currency,omitempty" like:"currencyCode"`
}

// NewLine is a line of a submission. The price, if set, must be the current one.
type NewLine struct {
	SKU       string     `json:"sku"`
	Quantity  int64      `json:"quantity"`
	UnitPrice *api.Money `json:"unitPrice,omitempty" like:"price unitPriceMinor"`
}

// Accepted is the response to a submission whose order is in the log.
type Accepted struct {
	OrderID  string            `json:"orderId"`
	Status   string            `json:"status"`
	Degraded bool              `json:"degraded"` // processing takes longer than usual
	Links    map[string]string `json:"links"`
}

// submit appends order.submitted and responds when it is in the log; with Prefer: wait=N, when the order has reached a
// status.
func (g *Gateway) submit(r *web.Request) error {
	lag := g.currentLag()
	if lag > maxLag {
		return web.NewProblem(http.StatusTooManyRequests, "order processing lags by %.0f seconds; the order was not accepted", lag).WithRetryAfter(10)
	}
	submitted, key, err := g.parseOrder(r)
	if err != nil {
		return err
	}
	wait, until, err := parsePrefer(r)
	if err != nil {
		return err
	}
	token, err := g.appendOrder(r, submitted, key)
	if err != nil {
		return err
	}
	self := httpserver.CleanPrefix(r.Header(httpserver.PrefixHeader)) + "/v1/orders/" + url.PathEscape(submitted.OrderID)
	r.SetHeader("Location", self)
	r.SetHeader("Consistency-Token", token)
	if wait > 0 {
		if view, reached := g.awaitStatus(r, submitted.OrderID, token, wait, until); reached {
			g.addAddress(r, &view)
			return r.JSON(http.StatusCreated, view)
		}
	}
	return r.JSON(http.StatusAccepted, Accepted{
		OrderID: submitted.OrderID, Status: api.Submitted, Degraded: lag > degradedLag,
		Links: map[string]string{"self": self, "events": self + "/events"},
	})
}

// parseOrder checks the format of a submission. The order service decides whether the order is accepted.
func (g *Gateway) parseOrder(r *web.Request) (event.OrderSubmitted, string, error) {
	var none event.OrderSubmitted
	bad := func(format string, args ...any) (event.OrderSubmitted, string, error) {
		return none, "", web.NewProblem(http.StatusBadRequest, format, args...)
	}
	var body NewOrder
	if err := jsonbody.Decode(r, &body); err != nil {
		return none, "", err
	}
	key := r.Header("Idempotency-Key")
	switch {
	case body.CustomerID == "" || utf8.RuneCountInString(body.CustomerID) > maxCustomerRunes:
		return bad("customerId: expected 1 to %d characters", maxCustomerRunes)
	case utf8.RuneCountInString(key) > maxKeyRunes:
		return bad("header Idempotency-Key: %d characters, at most %d", utf8.RuneCountInString(key), maxKeyRunes)
	case key == "" && body.OrderID == "":
		return bad("header Idempotency-Key is missing: send a unique one per order, and the same one in retries, or set orderId")
	case body.OrderID != "" && !event.IsOrderID(body.OrderID):
		return bad("orderId %.80q: expected 1 to 64 letters, digits, dots, dashes and underscores", body.OrderID)
	case len(body.Lines) < 1 || len(body.Lines) > event.MaxLines:
		return bad("lines: got %d, expected 1 to %d", len(body.Lines), event.MaxLines)
	case body.Currency != "" && !event.IsCurrency(body.Currency):
		return bad("currency %.10q: expected three capital letters", body.Currency)
	case utf8.RuneCountInString(body.PaymentMethod) > maxMethodRunes:
		return bad("paymentMethod: expected at most %d characters", maxMethodRunes)
	case len(body.ShipTo) > maxShipToBytes:
		return bad("shipTo: expected at most %d bytes of JSON", maxShipToBytes)
	}
	submitted := event.OrderSubmitted{
		OrderID: body.OrderID, CustomerID: body.CustomerID, Currency: body.Currency, PaymentMethod: body.PaymentMethod,
	}
	if submitted.Currency == "" {
		submitted.Currency = g.config.Currency
	}
	if len(body.ShipTo) > 0 && string(body.ShipTo) != "null" {
		var compact bytes.Buffer
		if err := json.Compact(&compact, body.ShipTo); err != nil || compact.Bytes()[0] != '{' {
			return bad("shipTo: expected an object")
		}
		if err := strictjson.CheckMembers(body.ShipTo, new(any)); err != nil {
			return bad("shipTo: %v", err)
		}
		var written bytes.Buffer // as encoding/json writes it into events, for comparisons
		json.HTMLEscape(&written, compact.Bytes())
		submitted.ShipTo = written.Bytes()
	}
	for i, line := range body.Lines {
		switch {
		case line.SKU == "" || utf8.RuneCountInString(line.SKU) > maxSKURunes:
			return bad("lines[%d].sku: expected 1 to %d characters", i, maxSKURunes)
		case line.Quantity < 1 || line.Quantity > event.MaxQuantity:
			return bad("lines[%d].quantity: got %d, expected 1 to %d", i, line.Quantity, event.MaxQuantity)
		case line.UnitPrice != nil && line.UnitPrice.Currency != submitted.Currency:
			return bad("lines[%d].unitPrice.currency: got %.10q, the order is in %s", i, line.UnitPrice.Currency, submitted.Currency)
		}
		requested := event.RequestedLine{SKU: line.SKU, Quantity: line.Quantity}
		if line.UnitPrice != nil {
			requested.UnitPriceMinor = &line.UnitPrice.Minor
		}
		submitted.Lines = append(submitted.Lines, requested)
	}
	if submitted.OrderID == "" {
		submitted.OrderID = event.OrderID(body.CustomerID, key)
	}
	submitted.MinorDigits = event.CurrencyDigits(submitted.Currency) // not part of the request
	return submitted, key, nil
}

// parsePrefer parses Prefer: wait=N (RFC 7240) and the status to wait for.
func parsePrefer(r *web.Request) (time.Duration, string, error) {
	until := r.Query("until")
	var wait time.Duration
	for part := range strings.FieldsFuncSeq(r.Header("Prefer"), func(c rune) bool { return c == ',' || c == ';' || c == '&' }) {
		name, value, _ := strings.Cut(strings.TrimSpace(part), "=")
		switch strings.ToLower(name) {
		case "wait":
			seconds, err := strconv.ParseFloat(value, 64)
			if err != nil || math.IsNaN(seconds) || seconds < 0 {
				return 0, "", web.NewProblem(http.StatusBadRequest, "header Prefer: wait=%.20s is not a number of seconds", value)
			}
			wait = min(time.Duration(min(seconds, 3600)*float64(time.Second)), api.MaxWait)
		case "until":
			until = value
		}
	}
	if until != "" && !slices.Contains(api.Statuses(), until) {
		return 0, "", web.NewProblem(http.StatusBadRequest, "until=%.40s: expected one of %s", until, strings.Join(api.Statuses(), ", "))
	}
	return wait, until, nil
}

// awaitStatus waits until the read model has the order in a status (by default a final one), and reports whether it
// has.
func (g *Gateway) awaitStatus(r *web.Request, id, token string, wait time.Duration, until string) (api.View, bool) {
	ctx, cancel := context.WithTimeout(r.Context(), wait+time.Second)
	defer cancel()
	if until == "" {
		until = api.Shipped // or any final state
	}
	var view api.View
	_, err := g.services[event.Query].do(ctx, web.Call{
		Path:    fmt.Sprintf("/v1/orders/%s?wait=%d&until=%s", url.PathEscape(id), int(math.Ceil(wait.Seconds())), until),
		Headers: map[string]string{"Consistency-Token": token}, Into: &view,
	})
	return view, err == nil && (view.Status == until || api.IsFinal(view.Status))
}

// traceParent returns a valid W3C trace context unchanged, and "" otherwise.
func traceParent(text string) string {
	if len(text) < 55 || len(text) > 128 || strings.ContainsFunc(text, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return ""
	}
	return text
}
