package shop_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/services/shop/inventory"
	"github.com/stela-db/stela/services/shop/order"
	"github.com/stela-db/stela/services/shop/payment"
	"github.com/stela-db/stela/services/shop/query"
	"github.com/stela-db/stela/services/shop/shipping"
)

// orderViews makes a component of the shop's read model, which is a plain Definition.
type orderViews struct{ framework.Component }

func (orderViews) Definition() framework.Definition { return query.Definition() }

// The shop's audit is the invariant.
func TestSimulatedShop(t *testing.T) {
	outcomes := map[string]int{}
	frameworktest.Simulate(t, func() frameworktest.System {
		accounts, placed := map[string]*account{}, 0
		return frameworktest.System{
			Components: []framework.Component{
				order.New(order.Catalogue{Currency: event.DefaultCurrency, Prices: map[string]int64{"A": 1000}}, order.DefaultPaymentTimeout),
				payment.New(payment.Provider{}, 1), inventory.New(inventory.DefaultRules()), shipping.New(),
				orderViews{},
			},
			Given: []frameworktest.Input{
				frameworktest.Command(event.Inventory, event.DefaultWarehouse, inventory.CommandReceive, event.StockReceived{SKU: "A", Quantity: 6, Reference: "opening"}),
			},
			Generate: func(t *rapid.T) frameworktest.Input {
				if placed > 0 && rapid.IntRange(0, 3).Draw(t, "cancels") == 3 {
					id := orderID(rapid.IntRange(1, placed).Draw(t, "order"))
					return frameworktest.Event(event.OrderCommands, id, "order.cancel", event.OrderCancel{OrderID: id})
				}
				placed++
				return frameworktest.Event(event.OrderCommands, orderID(placed), "order.submitted", event.OrderSubmitted{
					OrderID: orderID(placed), CustomerID: "c", Currency: event.DefaultCurrency,
					Lines:         []event.RequestedLine{{SKU: "A", Quantity: rapid.Int64Range(1, 3).Draw(t, "quantity")}},
					PaymentMethod: rapid.SampledFrom([]string{"", "", "declined"}).Draw(t, "method"),
				})
			},
			Calls: []frameworktest.Responder{frameworktest.StandIn(event.Payment, "psp", func(random *rand.Rand, _ string, r payment.Request) (payment.Outcome, error) {
				if accounts[r.Order] == nil {
					accounts[r.Order] = &account{}
				}
				return provide(random, accounts[r.Order], r), nil
			})},
			Invariant: func(w *frameworktest.World) error {
				report, err := audit.Run(t.Context(), audit.Request{Log: logOf(w), Ledger: func(context.Context) (audit.Ledger, error) { return ledgerOf(accounts), nil }})
				for _, outcome := range report.Orders {
					outcomes[fmt.Sprint(outcome)]++
				}
				for _, violation := range report.Violations {
					err = errors.Join(err, fmt.Errorf("%v", violation))
				}
				return err
			},
		}
	})
	if len(outcomes) != 4 || outcomes["in-flight"] > 0 {
		t.Errorf("orders must end as shipped, cancelled, declined and out of stock: %v", outcomes)
	}
}

// logOf copies the log without repeated commands, which the gateway's expected versions keep out.
func logOf(w *frameworktest.World) *memoryLog {
	log, seen := newMemoryLog(rand.New(rand.NewPCG(1, 1))), map[string]bool{}
	for _, topic := range event.Topics() {
		for _, r := range w.Records(topic.Name) {
			eventType, _ := r.Header(event.HeaderType)
			if command := string(eventType) + string(r.Key); r.Topic != event.OrderCommands || !seen[command] {
				seen[command], r.Partition = true, log.partition(r.Topic, string(r.Key))
				log.produce(r)
			}
		}
	}
	return log
}
