package order

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/strictjson"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
)

const (
	// foreignCustomer is the customer of an order from outside without one.
	foreignCustomer = "foreign"
	statusCreated   = "CREATED"
)

// A foreignOrder is an order from another program: {orderId, total, status}.
type foreignOrder struct {
	id         string
	totalMinor int64
	currency   string
	customer   string
}

// foreignStream returns the stream of a record from outside: its order, or a new one without a valid id, so that
// placeForeign rejects it.
func foreignStream(in event.StoredEvent) string {
	if o, _ := parseForeign(in.Value); o.id != "" {
		return o.id
	}
	return in.ID
}

// placeForeign decides on a record of order-events that another program wrote. JSON with orderId, a decimal total
// and status CREATED (or none) is an order with one line at exactly that price; anything else is rejected. An existing
// order is not changed.
func (s *service) placeForeign(d *framework.Decider, o Order, in event.StoredEvent) error {
	if in.Topic != event.OrderEvents {
		return framework.Refuse(fmt.Sprintf("only %s writes %s", event.Source(event.Writer(in.Topic)), in.Topic))
	}
	if in.Source != "" {
		return framework.Refuse(fmt.Sprintf("event %s of %s: only %s writes events here", in.Type, in.Source, event.Source(event.Order)))
	}
	foreign, err := parseForeign(in.Value)
	if err != nil {
		return framework.Refuse(err.Error())
	}
	if o.Placed || o.Rejected {
		total, exact := event.ToMinor(o.Content.TotalMinor, o.Content.Currency, o.Content.MinorDigits)
		if o.Placed && exact && total == foreign.totalMinor && o.Content.Currency == foreign.currency {
			if o.Content.CustomerID != foreign.customer {
				return framework.Refuse(fmt.Sprintf("order %s already exists for another customer", foreign.id))
			}
			return nil
		}
		return framework.Refuse(fmt.Sprintf("order %s already exists with another total", foreign.id))
	}
	return s.place(d, o, event.OrderPlaced{
		OrderID: foreign.id, CustomerID: foreign.customer, Currency: foreign.currency, TotalMinor: foreign.totalMinor,
		MinorDigits: event.CurrencyDigits(foreign.currency),
		Lines:       []event.Line{{SKU: event.CustomSKU, Quantity: 1, UnitPriceMinor: foreign.totalMinor}},
	})
}

type foreignMembers struct {
	OrderID    json.RawMessage `json:"orderId"`
	Total      *json.Number    `json:"total"`
	Status     string          `json:"status"`
	Currency   string          `json:"currency" like:"currencyCode"`
	CustomerID string          `json:"customerId"`
}

// parseForeign parses an order from outside. Numbers are not converted to floats. If the only fault is a
// member that would be dropped, it returns the order too: an earlier release has placed such orders, and
// a replay recognizes their records only in the order's stream.
func parseForeign(value []byte) (foreignOrder, error) {
	var raw foreignMembers
	if err := strictjson.CheckCharacters(value); err != nil {
		return foreignOrder{}, fmt.Errorf("parse order json: %w", err)
	}
	if bytes.HasPrefix(value, []byte(charset.ByteOrderMark)) {
		return foreignOrder{}, errors.New("parse order json: the record starts with a byte-order mark; send UTF-8 without one")
	}
	decoder := json.NewDecoder(bytes.NewReader(value))
	decoder.UseNumber()
	if err := decoder.Decode(&raw); err != nil {
		return foreignOrder{}, fmt.Errorf("parse order json: %w", strictjson.Explain(err))
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return foreignOrder{}, errors.New("more data after the order's json")
	}
	o, err := raw.order()
	return o, cmp.Or(strictjson.CheckMembers(value, &raw), strictjson.CheckSpelling(value, &raw), checkNoAddress(value), err)
}

// checkNoAddress rejects an address instead of shipping without it. The order cannot keep it, because only
// the gateway encrypts addresses, and a copy in plaintext would outlive the customer's erasure.
func checkNoAddress(value []byte) error {
	if HasAddress(value) {
		return errors.New("an order in this topic cannot have an address; send it as shipTo with POST /v1/orders, or leave it out")
	}
	return nil
}

// HasAddress reports whether the JSON of an order has an address, under any of its usual names.
func HasAddress(value []byte) bool {
	var address struct {
		ShipTo any `json:"shipTo" like:"address shippingAddress shipAddress shipToAddress deliveryAddress deliverTo"`
	}
	if json.Unmarshal(value, &address) != nil {
		return false
	}
	object, isObject := address.ShipTo.(map[string]any)
	isEmpty := address.ShipTo == nil || address.ShipTo == "" || isObject && len(object) == 0
	return !isEmpty || strictjson.CheckSpelling(value, &address) != nil
}

func (raw *foreignMembers) order() (foreignOrder, error) {
	o := foreignOrder{currency: raw.Currency, customer: raw.CustomerID}
	if o.currency == "" {
		o.currency = event.DefaultCurrency
	}
	if o.customer == "" {
		o.customer = foreignCustomer
	}
	var named bool
	o.id, named = foreignID(raw.OrderID)
	switch {
	case !named || !event.IsOrderID(o.id):
		return foreignOrder{}, fmt.Errorf("orderId %.80s: expected 1 to 64 letters, digits, dots, dashes and underscores", raw.OrderID)
	case raw.Status != "" && !strings.EqualFold(raw.Status, statusCreated):
		return foreignOrder{}, fmt.Errorf("status %.40q: a new order has status %s", raw.Status, statusCreated)
	case !event.IsCurrency(o.currency):
		return foreignOrder{}, fmt.Errorf("currency %.40q: expected three capital letters", raw.Currency)
	case raw.Total == nil:
		return foreignOrder{}, errors.New("no total")
	}
	var err error
	if o.totalMinor, err = event.ParseMinor(*raw.Total, o.currency); err != nil {
		return foreignOrder{}, fmt.Errorf("total: %w", err)
	}
	if o.totalMinor == 0 {
		return foreignOrder{}, errors.New("total is 0")
	}
	return o, nil
}

// foreignID returns an order's id, which is a string or an integer.
func foreignID(raw json.RawMessage) (string, bool) {
	var text string
	if json.Unmarshal(raw, &text) == nil && text != "" {
		return text, true
	}
	isDigit := func(r rune) bool { return r >= '0' && r <= '9' }
	return string(raw), len(raw) > 0 && strings.TrimFunc(string(raw), isDigit) == ""
}
