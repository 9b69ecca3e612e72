package audit

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/stela-db/stela/internal/charset"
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
		OrderID            json.RawMessage
		Total              json.Number
		Status, CustomerID string
		Currency           string `like:"currencyCode"`
	}
	if json.Unmarshal(e.Value, &o) != nil || o.Status != "" && !strings.EqualFold(o.Status, "CREATED") {
		return
	}
	var id string
	if json.Unmarshal(o.OrderID, &id) != nil && strings.Trim(string(o.OrderID), "0123456789") == "" {
		id = string(o.OrderID)
	}
	// An older release may have accepted a total with more digits than its currency has today,
	// or a repeated or misspelled member.
	f.order = id
	currency := cmp.Or(o.Currency, event.DefaultCurrency)
	total, err := event.ParseMinor(o.Total, currency)
	err = cmp.Or(err, charset.CheckMembers(e.Value, &o), charset.CheckSpelling(e.Value, &o))
	if err == nil && total > 0 && event.IsOrderID(id) && event.IsCurrency(currency) {
		f.amount, f.currency = total, currency
		a.orders[id] = append(a.orders[id], f)
	}
}
