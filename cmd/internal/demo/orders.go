package demo

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/cmd/internal/localcluster"
	"github.com/stela-db/stela/internal/sleep"
)

const (
	// orderInterval is the time between two orders. It spreads them over the crash.
	orderInterval = 15 * time.Millisecond
	// orderRetry is the pause before an order without a response is sent again.
	orderRetry = 100 * time.Millisecond
	// killAfter is the number of accepted orders after which the leader is killed.
	killAfter = orderCount / 2
	// listPage is the number of orders in a page of the gateway's list.
	listPage = 200
	// maxResponseBytes bounds a response of the gateway.
	maxResponseBytes = 8 << 20

	statusShipped = "SHIPPED"
)

// A shopOrder has the fields of the gateway's response that the demo needs.
type shopOrder struct {
	OrderID string `json:"orderId"`
	Status  string `json:"status"`
	Reason  string `json:"reason"`
	Stock   *struct {
		State string `json:"state"`
	} `json:"stock"`
}

// isFinal reports whether an order stays in this status.
func isFinal(status string) bool {
	return slices.Contains([]string{statusShipped, "DECLINED", "REJECTED", "REFUNDED", "CANCELLED"}, status)
}

// post sends body to the shop's gateway. The idempotency key makes it safe to repeat the request.
func (s *demoShop) post(ctx context.Context, path, key string, body, into any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("encode a request: %w", err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.gateway+path, bytes.NewReader(text))
	if err != nil {
		return fmt.Errorf("create a request: %w", err)
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Idempotency-Key", key)
	return doJSON(request, into)
}

// doJSON sends a request and decodes the response. A status of 400 or more is returned as a *gatewayError.
func doJSON(request *http.Request, into any) error {
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return fmt.Errorf("ask %s: %w", request.URL.Host, err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return fmt.Errorf("read the response of %s: %w", request.URL.Host, err)
	}
	if response.StatusCode >= http.StatusBadRequest {
		return &gatewayError{status: response.StatusCode, text: strings.TrimSpace(string(text))}
	}
	if into == nil {
		return nil
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("read the response to %s %s: %w", request.Method, request.URL.Path, err)
	}
	return nil
}

// A gatewayError is an error response of the shop's gateway.
type gatewayError struct {
	status int
	text   string
}

func (e *gatewayError) Error() string {
	return fmt.Sprintf("status %d: %s", e.status, e.text)
}

// retriable reports whether the same request may succeed later.
func retriable(err error) bool {
	var refused *gatewayError
	return !errors.As(err, &refused) || refused.status >= 500 || refused.status == http.StatusTooManyRequests
}

// await waits until an order has a final status and returns it.
func (s *demoShop) await(ctx context.Context, order string) (string, error) {
	for {
		var found shopOrder
		err := getJSON(ctx, "http://"+s.gateway+"/v1/orders/"+url.PathEscape(order)+"?until="+statusShipped+"&wait=10", &found)
		var refused *gatewayError
		if err != nil && errors.As(err, &refused) && refused.status != http.StatusNotFound && !retriable(err) {
			return "", err
		}
		if err == nil && isFinal(found.Status) {
			return found.Status, nil
		}
		if sleep.For(ctx, orderRetry) != nil {
			return "", fmt.Errorf("order %s is %q: %w", order, found.Status, errors.Join(ctx.Err(), err))
		}
	}
}

// newOrder returns the i-th order of the demo. For some of them there is not enough stock, or the payment is declined.
func newOrder(i int) map[string]any {
	sku, quantity, method := articles()[i%len(articles())], 1+i%3, goodMethod
	switch {
	case i%13 == 5:
		method = badMethod
	case i%17 == 7:
		sku = scarceArticle
	}
	return map[string]any{
		"customerId":    fmt.Sprintf("customer-%d", i%23),
		"lines":         []map[string]any{{"sku": sku, "quantity": quantity}},
		"shipTo":        map[string]any{"name": "Ada Lovelace", "street": "12 St James's Square", "city": "London", "postalCode": "SW1Y 4JH", "country": "GB"},
		"paymentMethod": method,
	}
}

// showOrders sends orders at a steady rate and kills the leader meanwhile.
func (d *demo) showOrders(ctx context.Context) error {
	accepted := make(chan string, orderCount)
	failed := make(chan error, 1)
	var senders sync.WaitGroup
	// Ends with ctx or after the last order.
	go d.sendOrders(ctx, &senders, accepted, failed)
	for len(d.shop.orders) < orderCount {
		select {
		case id := <-accepted:
			d.shop.orders = append(d.shop.orders, id)
		case err := <-failed:
			return err
		case <-ctx.Done():
			return fmt.Errorf("%d of %d orders accepted: %w", len(d.shop.orders), orderCount, ctx.Err())
		}
		switch n := len(d.shop.orders); {
		case n == killAfter:
			if err := d.killLeader(ctx); err != nil {
				return err
			}
		case n%50 == 0:
			d.stage.printLine("%3d of %d orders accepted", n, orderCount)
		}
	}
	senders.Wait()
	return nil
}

// sendOrders sends all orders. It returns when ctx ends or every order is accepted.
func (d *demo) sendOrders(ctx context.Context, senders *sync.WaitGroup, accepted chan<- string, failed chan<- error) {
	ticker := time.NewTicker(orderInterval)
	defer ticker.Stop()
	for i := range orderCount {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		senders.Go(func() {
			id, err := d.submit(ctx, i)
			if err != nil {
				select {
				case failed <- err:
				default: // another error is reported
				}
				return
			}
			accepted <- id
		})
	}
}

// submit sends an order until it is accepted.
func (d *demo) submit(ctx context.Context, i int) (string, error) {
	for {
		var response struct {
			OrderID string `json:"orderId"`
		}
		err := d.shop.post(ctx, "/v1/orders", "demo-"+strconv.Itoa(i), newOrder(i), &response)
		if err == nil {
			return response.OrderID, nil
		}
		if !retriable(err) {
			return "", fmt.Errorf("submit an order: %w", err)
		}
		if sleep.For(ctx, orderRetry) != nil {
			return "", fmt.Errorf("submit an order: %w", errors.Join(ctx.Err(), err))
		}
	}
}

// killLeader kills the leader, waits for a new one, and restarts the killed node.
func (d *demo) killLeader(ctx context.Context) error {
	leader, err := d.cluster.leader(ctx, articleTopic)
	if err != nil {
		return err
	}
	p := d.cluster.nodes[leader-1]
	d.stage.printLine("%3d of %d orders accepted; node %d is the leader: kill -9 %d", len(d.shop.orders), orderCount, leader, p.ID())
	start := time.Now()
	p.Kill()
	for {
		next, err := d.cluster.leader(ctx, articleTopic)
		if err != nil {
			return err
		}
		if next != leader {
			d.stage.printLine("node %d is the leader %.2f s later; node %d is restarted", next, time.Since(start).Seconds(), leader)
			return d.cluster.startNode(leader)
		}
		if sleep.For(ctx, localcluster.ReadyEvery) != nil {
			return fmt.Errorf("wait for a new leader: %w", ctx.Err())
		}
	}
}

// showAccounts waits until every accepted order has a final status and counts the outcomes.
func (d *demo) showAccounts(ctx context.Context) error {
	wanted := map[string]bool{articleOrder: true}
	for _, id := range d.shop.orders {
		wanted[id] = true
	}
	for {
		orders, err := d.shop.list(ctx)
		if err != nil && (ctx.Err() != nil || !retriable(err)) {
			return err
		}
		open, ends := len(wanted), map[string]int{}
		for _, order := range orders {
			if wanted[order.OrderID] && isFinal(order.Status) {
				open--
				ends[describeOutcome(order)]++
			}
		}
		if open == 0 {
			d.stage.printLine("%d orders accepted, 0 lost:", len(wanted))
			for _, end := range slices.Sorted(maps.Keys(ends)) {
				d.stage.printCode(fmt.Sprintf("%4d  %s", ends[end], end))
			}
			return d.cluster.allReady(ctx)
		}
		if sleep.For(ctx, orderRetry) != nil {
			return fmt.Errorf("%d of %d orders are not final: %w", open, len(wanted), ctx.Err())
		}
	}
}

// describeOutcome returns the final status of an order and its reason.
func describeOutcome(order shopOrder) string {
	switch {
	case order.Status == "REFUNDED" && order.Stock != nil && order.Stock.State == "rejected":
		return "REJECTED  out of stock, refunded"
	case order.Reason != "" && order.Status != statusShipped:
		return fmt.Sprintf("%-9s %s", order.Status, order.Reason)
	}
	return order.Status
}

// list returns all orders.
func (s *demoShop) list(ctx context.Context) ([]shopOrder, error) {
	var all []shopOrder
	cursor := ""
	for {
		var page struct {
			Orders []shopOrder `json:"orders"`
			Next   string      `json:"next"`
		}
		path := fmt.Sprintf("/v1/orders?limit=%d&cursor=%s", listPage, url.QueryEscape(cursor))
		if err := getJSON(ctx, "http://"+s.gateway+path, &page); err != nil {
			return nil, err
		}
		all = append(all, page.Orders...)
		if page.Next == "" {
			return all, nil
		}
		cursor = page.Next
	}
}
