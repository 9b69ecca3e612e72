package bench

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync"
)

// A sagaOrder is the body of an order, and of the saga's calls to the provider.
type sagaOrder struct {
	ID          string `json:"id"`
	SKU         string `json:"sku"`
	Cents       int    `json:"cents"`
	Reservation int    `json:"reservation,omitempty"` // set by the stock, which counts the orders of each article from 1
}

// orderCalls records the calls that the provider has received for an order.
type orderCalls struct {
	order                 sagaOrder
	chargeKey, confirmKey string        // idempotency keys; empty before the first call
	confirmed             chan struct{} // closed when confirmKey is set
}

// A sagaProvider is the external system that the saga calls, first at /charge and last at /confirm. Like a real one,
// it takes a call with a known idempotency key for a retry. A call with another key means that a step ran twice.
type sagaProvider struct {
	articles int

	mu      sync.Mutex // guards the fields below
	orders  map[string]*orderCalls
	mistake error // of the first wrong call
}

func newSagaProvider(articles int) *sagaProvider {
	return &sagaProvider{articles: articles, orders: map[string]*orderCalls{}}
}

// newOrder returns the next order, and a channel that is closed when the order is confirmed.
func (p *sagaProvider) newOrder() (sagaOrder, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.orders)
	order := sagaOrder{ID: "order-" + strconv.Itoa(n), SKU: "article-" + strconv.Itoa(n%p.articles), Cents: 1290}
	p.orders[order.ID] = &orderCalls{order: order, confirmed: make(chan struct{})}
	return order, p.orders[order.ID].confirmed
}

// ServeHTTP accepts a wrong call too, because the saga would repeat a rejected one. The error comes from verify.
func (p *sagaProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var order sagaOrder
	if err := json.NewDecoder(r.Body).Decode(&order); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.WriteHeader(http.StatusNoContent)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.record(r.URL.Path, r.Header.Get("Idempotency-Key"), order); p.mistake == nil {
		p.mistake = err
	}
}

func (p *sagaProvider) record(path, key string, order sagaOrder) error {
	calls := p.orders[order.ID]
	switch {
	case calls == nil || key == "":
		return fmt.Errorf("unexpected call of %s for %q with the key %q", path, order.ID, key)
	case path == "/charge" && calls.chargeKey == "":
		calls.chargeKey = key
	case path == "/confirm" && calls.confirmKey == "":
		calls.confirmKey, calls.order.Reservation = key, order.Reservation
		close(calls.confirmed)
		if calls.chargeKey == "" {
			return fmt.Errorf("%s was confirmed without a charge", order.ID)
		}
	case key != calls.chargeKey && key != calls.confirmKey:
		return fmt.Errorf("%s has a second call of %s", order.ID, path)
	}
	return nil
}

// verify returns an error unless each order was charged, reserved and confirmed exactly once. The n orders of an
// article then have the reservations from 1 to n.
func (p *sagaProvider) verify() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mistake != nil {
		return p.mistake
	}
	counts, reserved := map[string]int{}, map[sagaOrder]bool{}
	for _, calls := range p.orders {
		if calls.confirmKey == "" {
			return fmt.Errorf("%s was not confirmed", calls.order.ID)
		}
		counts[calls.order.SKU]++
		reserved[sagaOrder{SKU: calls.order.SKU, Reservation: calls.order.Reservation}] = true
	}
	for article, count := range counts {
		for n := 1; n <= count; n++ {
			if !reserved[sagaOrder{SKU: article, Reservation: n}] {
				return fmt.Errorf("none of the %d orders of %s has reservation %d", count, article, n)
			}
		}
	}
	return nil
}
