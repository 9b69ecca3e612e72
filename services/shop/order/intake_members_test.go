package order

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/frameworktest"
)

func TestMembersOfAnOrderFromOutside(t *testing.T) {
	for members, want := range map[string]string{
		`"customer_id":"ada"`:                   `write "customerId"`,
		`"curency":"JPY"`:                       `write "currency"`,
		`"currancy":"JPY"`:                      `write "currency"`,
		`"currency":null,"currency_code":"JPY"`: `write "currency"`,
		`"stauts":"CANCELLED"`:                  `write "status"`,
		`"Total":1`:                             "given twice",
		`"customerIp":"::1","state":"NY","totals":[{"curency":1}]`: "",
		`"customerId":"ada","customer_id":7,"currencyCode":null`:   "",
		`"shipTo":{"city":"Cork"}`:                                 "POST /v1/orders",
		`"ship_to":{"city":"Cork"}`:                                "POST /v1/orders",
		`"shipping_address":"Cork"`:                                "POST /v1/orders",
		`"shipTo":""`:                                              "",
		`"shipTo":{}`:                                              "",
		`"shipTo":null,"shipping":5,"ipAddress":"::1"`:             "",
	} {
		t.Run(members, func(t *testing.T) {
			record := client.Record{Topic: event.OrderEvents, Value: []byte(`{"orderId":"1","total":5,` + members + `}`)}
			o, err := parseForeign(record.Value)
			if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
				t.Fatalf("got %v, want %q", err, want)
			}
			placed := event.OrderPlaced{
				OrderID: "1", CustomerID: o.customer, Currency: event.DefaultCurrency, TotalMinor: 500,
				Lines: []event.Line{{SKU: event.CustomSKU, Quantity: 1, UnitPriceMinor: 500}},
			}
			if want == "" {
				start(t).WhenRecord(record).Then(placed)
				return
			}
			start(t).WhenRecord(record).ThenRefused(err.Error())
			// An earlier release has placed such an order, and a replay finds that only in the order's stream.
			if stream := foreignStream(event.StoredEvent{ID: "other", Value: record.Value}); stream != "1" {
				t.Errorf("the record goes to stream %q", stream)
			}
		})
	}
}

func TestSubmissionWithAMisspelledAddress(t *testing.T) {
	const submitted = `{"orderId":"1","customerId":"c","currency":"EUR","lines":[{"sku":"A","qty":1}],%q:{"city":"Cork"}}`
	when := func(c *frameworktest.Case, member string) *frameworktest.Case {
		return c.WhenEvent(event.OrderCommands, "1", "order.submitted", json.RawMessage(fmt.Sprintf(submitted, member)))
	}
	placed := with(event.OrderPlaced{OrderID: "1", CustomerID: "c", Currency: "EUR"}, 1000, event.Line{SKU: "A", Quantity: 1, UnitPriceMinor: 1000})
	when(start(t), "note").Then(placed)
	for _, member := range []string{"ship_to", "deliveryAddress"} {
		detail := fmt.Sprintf(`the member %q is unknown and would be ignored; write "shipTo"`, member)
		when(start(t), member).Then(event.OrderRejected{OrderID: "1", Code: CodeMisspelled, Detail: detail})
		when(start(t).Given("1", placed), member).Then() // An earlier release has placed it.
	}
}
