package testshop

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/services/shop/audit"
)

// KeepPlacing lets each customer place an order at an interval, and returns when ctx has ended. Orders
// that are under way then may or may not be in the log, which Rewind settles.
func (c *Customers) KeepPlacing(ctx context.Context, t testing.TB, interval time.Duration) {
	var customers sync.WaitGroup
	for range concurrency {
		customers.Go(func() { Repeat(ctx, t, interval, func(int) error { return c.place(ctx, int(c.next.Add(1))) }) })
	}
	customers.Wait()
}

// Repeat calls step with 0, 1, 2 and so on, at most once in an interval, until ctx ends. An error before
// that fails the test.
func Repeat(ctx context.Context, t testing.TB, interval time.Duration, step func(n int) error) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for n := 0; ; n++ {
		if err := step(n); err != nil && ctx.Err() == nil {
			t.Error(err)
			return
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// CheckPoint checks that the audit of a restored log has the orders of the backup's point.
func (c *Customers) CheckPoint(t testing.TB, point time.Time, report audit.Report) {
	t.Helper()
	c.Timeline.CheckPoint(t, "orders", point, orderNumbers(t, report))
}

// Rewind makes the customers expect the orders in the audit of a restored log, and no others. They
// repeat their cancellations, which the log may have lost.
func (c *Customers) Rewind(t testing.TB, report audit.Report) {
	t.Helper()
	c.accepted = map[string][]audit.Outcome{}
	for n := range orderNumbers(t, report) {
		order, outcomes, cancels := c.plan(n)
		inFlight := report.Orders[order.OrderID] == audit.InFlight
		if inFlight && (cancels || len(outcomes) > 1) { // The provider does not charge an order that it has voided since.
			outcomes = append(outcomes, audit.Declined)
		}
		c.accepted[order.OrderID] = outcomes
		if !inFlight || !cancels {
			continue
		}
		if err := c.cancel(t.Context(), n, order.OrderID); err != nil {
			t.Fatal(err)
		}
	}
}

func orderNumbers(t testing.TB, report audit.Report) map[int]bool {
	t.Helper()
	numbers := map[int]bool{}
	for id := range report.Orders {
		n, err := strconv.Atoi(strings.TrimPrefix(id, orderPrefix))
		if err != nil {
			t.Fatalf("no customer has placed the order %s", id)
		}
		numbers[n] = true
	}
	return numbers
}
