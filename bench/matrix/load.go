package matrix

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/web"
)

const (
	// customerTimeout is how long a customer waits for a response. Customers do not retry.
	customerTimeout = 2 * time.Second
	ordersPerRead   = 5
	// Of every mix orders, one has a card that is declined and one wants an article that is sold out.
	mix         = 20
	declineCode = "expired"
	// quietTime is how long orders whose requests failed may show no progress before they are judged.
	quietTime = 1500 * time.Millisecond
)

// A request is what a customer saw.
type request struct {
	due       time.Time
	latency   time.Duration // from due, so that a slow system cannot hide its queue
	ok        bool
	notStored bool // the response promised that the request has no effect
}

// An order is a request, and what became of it.
type order struct {
	request
	key      string
	body     gateway.NewOrder
	expected string // the final status if nothing fails

	view   api.View       // empty if the system does not know the order
	charge provider.Entry // from the provider's ledger
}

func newOrder(customer string, i int) *order {
	o := &order{key: strconv.Itoa(i), expected: api.Shipped, body: gateway.NewOrder{
		CustomerID: customer, Lines: []gateway.NewLine{{SKU: baseline.Article, Quantity: int64(1 + i%3)}},
	}}
	switch i % mix {
	case 1:
		o.body.PaymentMethod, o.expected = "declined:"+declineCode, api.Declined
	case 2:
		o.body.Lines[0].SKU, o.expected = baseline.SoldOut, api.Refunded
	}
	return o
}

func (o *order) id() string    { return event.OrderID(o.body.CustomerID, o.key) }
func (o *order) total() int64  { return o.body.Lines[0].Quantity * baseline.PriceMinor }
func (o *order) paid() int64   { return o.charge.AmountMinor - o.charge.RefundedMinor }
func (o *order) ended() bool   { return api.IsFinal(o.view.Status) }
func (o *order) shipped() bool { return o.view.Status == api.Shipped }
func (o *order) lost() bool    { return o.ok && o.view.Status != o.expected }

func (o *order) shippedAfterError() bool { return !o.ok && o.shipped() }

func (o *order) wronglyCharged() bool {
	if o.shipped() {
		return o.paid() != o.total()
	}
	return o.paid() != 0
}

// traffic is the record of one load.
type traffic struct {
	start, end time.Time
	orders     []*order
	reads      []*request
}

func (t *traffic) submissions() (requests []*request) {
	for _, o := range t.orders {
		requests = append(requests, &o.request)
	}
	return requests
}

func (t *traffic) failed() float64 {
	return count(append(t.submissions(), t.reads...), func(r *request) bool { return !r.ok })
}

// availability returns the percentage of the requests due in a period that succeeded.
func availability(requests []*request, from, to time.Time) float64 {
	within := func(r *request) bool { return !r.due.Before(from) && r.due.Before(to) }
	return 100 * count(requests, func(r *request) bool { return r.ok && within(r) }) / count(requests, within)
}

func count[T any](all []T, matches func(T) bool) (n float64) {
	for _, one := range all {
		if matches(one) {
			n++
		}
	}
	return n
}

func call(ctx context.Context, client *web.Client, c web.Call) error {
	ctx, cancel := context.WithTimeout(ctx, customerTimeout)
	defer cancel()
	_, err := client.Do(ctx, c)
	return err
}

func (s *system) submit(ctx context.Context, o *order) error {
	return call(ctx, s.front, web.Call{
		Method: http.MethodPost, Path: "/v1/orders", Body: o.body, Headers: map[string]string{"Idempotency-Key": o.key},
	})
}

// refresh reads an order's view.
func (s *system) refresh(ctx context.Context, o *order) error {
	o.view = api.View{}
	err := call(ctx, s.front, web.Call{Path: "/v1/orders/" + o.id(), Into: &o.view})
	if problem, ok := errors.AsType[*web.Problem](err); ok && problem.Status == http.StatusNotFound {
		return nil
	}
	return err
}

// probe waits until the system has accepted and shipped a new order.
func (s *system) probe(ctx context.Context) error {
	var o *order
	if err := s.await(ctx, func() error {
		s.probes++
		o = newOrder("probe", s.probes*mix)
		return s.submit(ctx, o)
	}); err != nil {
		return err
	}
	return s.await(ctx, func() error {
		if err := s.refresh(ctx, o); err != nil || o.shipped() {
			return err
		}
		return fmt.Errorf("a test order has the status %q", o.view.Status)
	})
}

// A step is a part of an experiment that runs under load.
type step func(context.Context) error

func wait(d time.Duration) step {
	return func(ctx context.Context) error { return sleep.For(ctx, d) }
}

// load sends a customer's orders and reads at fixed times while the steps run, and then waits for
// the responses.
func (s *system) load(ctx context.Context, customer string, rate int, steps ...step) (t *traffic, err error) {
	t = &traffic{start: time.Now()}
	var running sync.WaitGroup
	send := func(r *request, due time.Time, do func() error) {
		running.Go(func() {
			err := do()
			problem, responded := errors.AsType[*web.Problem](err)
			*r = request{due: due, latency: time.Since(due), ok: err == nil, notStored: responded && problem.Type == gateway.ProblemNotStored}
		})
	}
	sending, stop := context.WithCancel(ctx)
	running.Go(func() {
		for i := 0; ; i++ {
			due := t.start.Add(time.Duration(i) * time.Second / time.Duration(rate))
			if sleep.For(sending, time.Until(due)) != nil {
				return
			}
			o := newOrder(customer, i)
			t.orders = append(t.orders, o)
			send(&o.request, due, func() error { return s.submit(ctx, o) })
			if i%ordersPerRead == 0 {
				read := &request{}
				t.reads = append(t.reads, read)
				send(read, due, func() error { return call(ctx, s.front, web.Call{Path: "/v1/stock/" + baseline.Article}) })
			}
		}
	})
	for _, next := range steps {
		if err = next(ctx); err != nil {
			break
		}
	}
	t.end = time.Now()
	stop()
	running.Wait()
	return t, err
}

// settle lets the system work off its backlog, and then records what became of each order.
func (s *system) settle(ctx context.Context, orders []*order) error {
	if err := s.probe(ctx); err != nil {
		return err
	}
	var unread error
	progress := time.Now()
	if err := s.observe(ctx, func() bool {
		for _, o := range orders {
			if before := o.view.Status; !o.ended() {
				if unread = s.refresh(ctx, o); unread != nil {
					return false
				}
				if o.view.Status != before {
					progress = time.Now()
				}
			}
		}
		quiet := time.Since(progress) > quietTime
		return count(orders, func(o *order) bool { return !o.ended() && (o.ok && o.view.Status != "" || !quiet) }) == 0
	}); err != nil || unread != nil {
		return errors.Join(err, unread)
	}
	return s.readLedger(ctx, orders)
}

func (s *system) readLedger(ctx context.Context, orders []*order) error {
	calls := provider.NewClient(baseline.Address(s.port, baseline.Provider), nil)
	entries := map[string]provider.Entry{}
	for after, more := "", true; more; more = after != "" {
		page, err := calls.Ledger(ctx, after)
		if err != nil {
			return fmt.Errorf("read the provider's ledger: %w", err)
		}
		for _, entry := range page.Entries {
			entries[entry.Key] = entry
		}
		after = page.Next
	}
	for _, o := range orders {
		o.charge = entries[o.id()]
	}
	return nil
}
