package audit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/services/event"
)

// visitForeign handles a record of another program. A well-formed order in order-events counts as
// accepted. The services skip or reject any other record, which breaks no invariant.
func (a *auditor) visitForeign(f *fact, e *event.StoredEvent) {
	a.report.ForeignRecords++
	if f.topic != event.OrderEvents || e.Source != "" {
		return
	}
	f.kind = foreignOrder
	a.checkID(f)
	var o struct {
		OrderID                      json.RawMessage
		Total                        json.Number
		Status, Currency, CustomerID string
	}
	if json.Unmarshal(e.Value, &o) != nil || o.Status != "" && !strings.EqualFold(o.Status, "CREATED") {
		return
	}
	var id string
	if json.Unmarshal(o.OrderID, &id) != nil && strings.Trim(string(o.OrderID), "0123456789") == "" {
		id = string(o.OrderID)
	}
	// An older release may have accepted a total with more digits than its currency has today.
	f.order = id
	currency := cmp.Or(o.Currency, event.DefaultCurrency)
	total, err := event.ParseMinor(o.Total, currency)
	if err == nil && total > 0 && event.IsOrderID(id) && event.IsCurrency(currency) {
		f.amount, f.currency, f.doubtful = total, currency, hasFurtherMembers(e.Value)
		a.orders[id] = append(a.orders[id], f)
	}
}

// hasFurtherMembers reports whether a valid order has an unknown or a repeated member.
func hasFurtherMembers(object []byte) bool {
	unseen := map[string]bool{"orderid": true, "total": true, "status": true, "currency": true, "customerid": true}
	decoder := json.NewDecoder(bytes.NewReader(object))
	for _, err := decoder.Token(); err == nil && decoder.More(); err = decoder.Decode(new(json.RawMessage)) {
		token, _ := decoder.Token() // The object has been decoded before.
		name := strings.ToLower(fmt.Sprint(token))
		if !unseen[name] {
			return true
		}
		delete(unseen, name)
	}
	return false
}

// dropRefused forgets the doubtful orders that were not placed. The others are checked like any order.
func (a *auditor) dropRefused() {
	for id, o := range a.orders {
		placed := o.find(orderPlaced)
		a.orders[id] = slices.DeleteFunc(o, func(f *fact) bool { return f.doubtful && (placed == nil || !placed.erased && placed.cause != f.id) })
		if len(a.orders[id]) == 0 {
			delete(a.orders, id)
		}
	}
}
