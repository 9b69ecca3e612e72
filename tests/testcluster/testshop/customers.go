// Package testshop is the workload of tests that run the shop as processes: customers who place
// and cancel orders, and a check of their orders by 'shop audit'.
package testshop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// concurrency is the number of customers who order at the same time.
const concurrency = 8

// orderPrefix precedes the number in an order's id.
const orderPrefix = "order-"

// Catalogue returns the flags of 'shop up' for the articles that the customers order.
func Catalogue() []string {
	return []string{"--stock", "SCARCE=3,A=100000,B=100000", "--price", "SCARCE=5.00,A=10.00,B=25.50"}
}

// Customers place orders and remember the accepted ones. A test may change the exported fields
// while no orders are being placed.
type Customers struct {
	// Gateways get the orders in turn. A failed request is repeated at the next one.
	Gateways []string
	// CancelAt are the gateways that get cancellations. Without any, no order is cancelled.
	CancelAt []string
	// Security is the login at the gateways.
	Security client.Security
	// Timeline has the submissions, by the number of the order.
	Timeline Timeline

	next atomic.Int64

	mu       sync.Mutex                 // guards accepted
	accepted map[string][]audit.Outcome // the outcomes that each order may have
}

// Accepted returns the number of orders that got a 2xx response.
func (c *Customers) Accepted() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.accepted)
}

// Place places orders in the background, and returns a function that waits for all of them. Any
// twenty consecutive orders include every kind.
func (c *Customers) Place(t testing.TB, count int) (wait func()) {
	var customers sync.WaitGroup
	var started atomic.Int64
	errs := make([]error, concurrency)
	for i := range concurrency {
		customers.Go(func() {
			for errs[i] == nil && started.Add(1) <= int64(count) {
				errs[i] = c.PlaceOne(t.Context())
			}
		})
	}
	t.Cleanup(customers.Wait)
	return func() {
		t.Helper()
		customers.Wait()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
}

// PlaceOne places the next order.
func (c *Customers) PlaceOne(ctx context.Context) error { return c.place(ctx, int(c.next.Add(1))) }

// plan returns an order, the outcomes that it may have, and whether its customer cancels it.
func (c *Customers) plan(n int) (order gateway.NewOrder, outcomes []audit.Outcome, cancels bool) {
	order = gateway.NewOrder{
		OrderID: fmt.Sprint(orderPrefix, n), CustomerID: fmt.Sprint("customer-", n%97),
		Lines:  []gateway.NewLine{{SKU: "A", Quantity: int64(1 + n%3)}, {SKU: "B", Quantity: 1}},
		ShipTo: json.RawMessage(fmt.Sprintf(`{"street":"%d Mill Lane"}`, n)),
	}
	outcomes = []audit.Outcome{audit.Shipped}
	switch kind := n % 20; {
	case kind == 1 || kind == 2:
		order.Lines[1] = gateway.NewLine{SKU: "SCARCE", Quantity: 2}
		outcomes = append(outcomes, audit.OutOfStock)
	case kind == 3:
		order.PaymentMethod, outcomes[0] = "declined", audit.Declined
	case kind == 4:
		order.Lines[0].SKU, outcomes[0] = "UNKNOWN", audit.Rejected
	case kind == 5:
		order.PaymentMethod = "silent" // The provider charges, and its first response is an error.
	case len(c.CancelAt) == 0:
	case kind == 6: // This payment never succeeds, so the cancellation always does.
		order.PaymentMethod, outcomes[0], cancels = "broken", audit.Cancelled, true
	case kind == 7 || kind == 8: // This cancellation races with the payment and the dispatch.
		outcomes, cancels = append(outcomes, audit.Cancelled), true
	}
	return order, outcomes, cancels
}

func (c *Customers) place(ctx context.Context, n int) error {
	order, outcomes, cancels := c.plan(n)
	c.Timeline.Sending(n)
	// Adding n/20 gives each gateway orders of every kind.
	if err := c.post(ctx, c.Gateways, n+n/20, "/v1/orders", order); err != nil {
		return fmt.Errorf("submit %s: %w", order.OrderID, err)
	}
	c.Timeline.Acknowledged(n)
	c.mu.Lock()
	if c.accepted == nil {
		c.accepted = map[string][]audit.Outcome{}
	}
	c.accepted[order.OrderID] = outcomes
	c.mu.Unlock()
	if !cancels {
		return nil
	}
	return c.cancel(ctx, n, order.OrderID)
}

func (c *Customers) cancel(ctx context.Context, turn int, id string) error {
	err := c.post(ctx, c.CancelAt, turn, "/v1/orders/"+id+"/cancel", struct{}{})
	if problem, ok := errors.AsType[*web.Problem](err); err == nil || ok && problem.Status == http.StatusConflict {
		return nil
	}
	return fmt.Errorf("cancel %s: %w", id, err)
}

// post repeats a request at one gateway after another until it gets a final response.
func (c *Customers) post(ctx context.Context, gateways []string, turn int, path string, body any) (err error) {
	_ = testcluster.Poll(ctx, func(ctx context.Context) error { // The last result is in err.
		turn++
		caller := web.NewClient(gateways[turn%len(gateways)], nil, c.Security)
		defer caller.Close()
		_, err = caller.Do(ctx, web.Call{Method: http.MethodPost, Path: path, Body: body})
		problem, ok := errors.AsType[*web.Problem](err)
		if ok && problem.Status < http.StatusInternalServerError && problem.Status != http.StatusTooManyRequests {
			return nil
		}
		return err
	})
	return err
}
