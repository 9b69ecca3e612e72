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
		f.amount, f.currency, f.doubtful = total, currency, hasDoubtfulMembers(e.Value)
		a.orders[id] = append(a.orders[id], f)
	}
}

// hasDoubtfulMembers reports whether a valid order repeats a member, lacks one and has a similar one, or has an address.
func hasDoubtfulMembers(object []byte) bool {
	known := []string{"orderid", "total", "status", "currency", "customerid"}
	given, unknown := map[string]bool{}, []string(nil) // A member that is null has the entry false.
	var value json.RawMessage
	decoder := json.NewDecoder(bytes.NewReader(object))
	for _, err := decoder.Token(); err == nil && decoder.More(); {
		token, _ := decoder.Token() // The object has been decoded before.
		err = decoder.Decode(&value)
		name, isSet := strings.ToLower(fmt.Sprint(token)), string(value) != "null"
		switch _, repeated := given[name]; {
		case repeated:
			return true
		case slices.Contains(known, name):
			given[name] = isSet
		case isSet:
			unknown = append(unknown, name)
		}
	}
	given["currencycode"] = given["currency"]
	addresses := []string{"shipto", "address", "shippingaddress", "shipaddress", "shiptoaddress", "deliveryaddress", "deliverto"}
	return slices.ContainsFunc(slices.Concat(known, addresses, []string{"currencycode"}), func(wanted string) bool {
		return !given[wanted] && slices.ContainsFunc(unknown, func(name string) bool { return hasLettersOf(name, wanted) })
	})
}

// hasLettersOf reports whether a name adds at most one letter to those of another, and lacks at most one.
func hasLettersOf(name, other string) bool {
	added := 0
	for _, letter := range name {
		before, after, found := strings.Cut(other, string(letter))
		if other = before + after; !found && !strings.ContainsRune("_-. ", letter) {
			added++
		}
	}
	return added <= 1 && len(other) <= 1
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
