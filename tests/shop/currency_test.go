package shop_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
)

// Amounts in currencies without a minor unit are charged correctly, for new orders and those of a release that counted
// hundredths.
func TestCurrenciesWithoutCents(t *testing.T) {
	config := startLog(t)
	log, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := log.CreateTopics(t.Context(), shop.Topics()...); err != nil {
		t.Fatal(err)
	}
	producer, err := log.Producer(client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	want := map[string]int64{}
	for _, currency := range []string{"RWF", "XPF", "BIF", "DJF", "GNF", "KMF", "VUV"} {
		value := fmt.Appendf(nil, `{"orderId":"new-%s","total":5000,"currency":%q}`, currency, currency)
		if err := producer.Produce(t.Context(), &client.Record{Topic: event.OrderEvents, Value: value}); err != nil {
			t.Fatal(err)
		}
		old := client.Event{
			ID: "old-" + currency, Type: "order.placed", Source: event.Source(event.Order), Time: time.Now(),
			Data: fmt.Appendf(nil, `{"orderId":"old-%s","customerId":"c","totalMinor":500000,"currency":%q,"lines":[{"sku":"CUSTOM","qty":1,"unitPriceMinor":500000}]}`, currency, currency),
		}
		if _, err := log.Stream(event.OrderEvents, "old-"+currency).Append(t.Context(), client.ExpectNone, old); err != nil {
			t.Fatal(err)
		}
		want["new-"+currency], want["old-"+currency] = 5000, 5000
	}
	s := start(t, config, vfs.NewMem())
	for id, minor := range want {
		var view api.View
		s.until("shipped: "+id, func() bool {
			view, err = s.calls.Order(t.Context(), id, gateway.GetOptions{})
			return err == nil && view.Status == api.Shipped && view.Total != nil
		})
		if view.Total.Minor != minor || view.Payment.Captured.Minor != minor || view.Lines[0].UnitPrice.Minor != minor {
			t.Errorf("%s: total %+v, payment %+v", id, view.Total, view.Payment.Captured)
		}
	}
	ledger, err := provider.NewClient(s.address(psp.Name), nil).Ledger(t.Context(), "")
	if err != nil || ledger.Count != len(want) {
		t.Fatalf("ledger %+v, %v", ledger, err)
	}
	for _, e := range ledger.Entries {
		if e.AmountMinor != want[e.Key] {
			t.Errorf("%s was charged %d %s", e.Key, e.AmountMinor, e.Currency)
		}
	}
}
