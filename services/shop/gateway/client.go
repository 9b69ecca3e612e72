package gateway

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/web"
)

// A Client calls a gateway. It is safe for concurrent use.
type Client struct{ web *web.Client }

// NewClient returns a client of the gateway at address, "host:port"; for security see web.NewClient.
func NewClient(address string, dial web.Dial, security ...client.Security) *Client {
	return &Client{web: web.NewClient(address, dial, security...)}
}

// Close closes idle connections.
func (c *Client) Close() { c.web.Close() }

// Submit submits an order, once per key or orderId. Pass the token to later reads to get a view that includes the
// order.
func (c *Client) Submit(ctx context.Context, order NewOrder, key string) (accepted Accepted, token string, err error) {
	call := web.Call{Method: http.MethodPost, Path: "/v1/orders", Body: order, Into: &accepted, Headers: map[string]string{}}
	if key != "" {
		call.Headers["Idempotency-Key"] = key
	}
	response, err := c.web.Do(ctx, call)
	return accepted, response.Headers["Consistency-Token"], err
}

// Cancel asks for an order to be cancelled, once. The order's final status says whether the request
// came in time. The reason may be empty.
func (c *Client) Cancel(ctx context.Context, id, reason string) (result Cancellation, token string, err error) {
	response, err := c.web.Do(ctx, web.Call{
		Method: http.MethodPost, Path: "/v1/orders/" + url.PathEscape(id) + "/cancel", Body: CancelRequest{Reason: reason}, Into: &result,
	})
	return result, response.Headers["Consistency-Token"], err
}

// GetOptions select the state of an order to return. The zero value is the current one.
type GetOptions struct {
	Token   string        // at least as fresh as this token
	Until   string        // wait for this status, or a final one
	Wait    time.Duration // how long to wait for Token and Until; at most api.MaxWait
	At      time.Time     // the state at this time
	Version int64         // the state after this many events in order-events; 0: the current one
	Outside bool          // the order from outside, if it took the id of a submission
}

// Order returns an order.
func (c *Client) Order(ctx context.Context, id string, look GetOptions) (api.View, error) {
	values := url.Values{}
	if look.Wait > 0 {
		values.Set("wait", fmt.Sprint(int((look.Wait+time.Second-1)/time.Second)))
	}
	if look.Outside {
		values.Set("outside", "true")
	}
	if look.Until != "" {
		values.Set("until", look.Until)
	}
	if !look.At.IsZero() {
		values.Set("at", look.At.Format(time.RFC3339Nano))
	}
	if look.Version > 0 {
		values.Set("version", fmt.Sprint(look.Version-1))
		values.Set("count", "events")
	}
	call := web.Call{Path: "/v1/orders/" + url.PathEscape(id) + "?" + values.Encode(), Headers: map[string]string{}}
	if look.Token != "" {
		call.Headers["Consistency-Token"] = look.Token
	}
	var view api.View
	call.Into = &view
	_, err := c.web.Do(ctx, call)
	return view, err
}

// History returns all events of an order, causes before effects. warning, if not "", says which events are missing.
func (c *Client) History(ctx context.Context, id string) (list []HistoryEvent, warning string, err error) {
	response, err := c.web.Do(ctx, web.Call{Path: "/v1/orders/" + url.PathEscape(id) + "/events", Into: &list})
	if text := strings.SplitN(response.Headers["Warning"], `"`, 3); len(text) == 3 { // 199 agent "text"
		warning = text[1]
	}
	return list, warning, err
}

// Receive records received goods, once per reference.
func (c *Client) Receive(ctx context.Context, sku string, quantity int64, reference string) (api.Received, error) {
	var received api.Received
	_, err := c.web.Do(ctx, web.Call{
		Method: http.MethodPost, Path: "/v1/stock/" + url.PathEscape(sku) + "/receive",
		Headers: map[string]string{"Idempotency-Key": reference}, Body: api.ReceiveRequest{Quantity: quantity}, Into: &received,
	})
	return received, err
}

// Adjust corrects the available stock of an article, once per reference.
func (c *Client) Adjust(ctx context.Context, sku string, correction api.AdjustRequest, reference string) (api.Adjusted, error) {
	var adjusted api.Adjusted
	_, err := c.web.Do(ctx, web.Call{
		Method: http.MethodPost, Path: "/v1/stock/" + url.PathEscape(sku) + "/adjust",
		Headers: map[string]string{"Idempotency-Key": reference}, Body: correction, Into: &adjusted,
	})
	return adjusted, err
}

// Stock returns the stock of all articles.
func (c *Client) Stock(ctx context.Context) ([]api.StockView, error) {
	var body struct {
		Stock []api.StockView `json:"stock"`
	}
	_, err := c.web.Do(ctx, web.Call{Path: "/v1/stock", Into: &body})
	return body.Stock, err
}

// Status returns the status of the shop.
func (c *Client) Status(ctx context.Context) (Status, error) {
	var status Status
	_, err := c.web.Do(ctx, web.Call{Path: "/v1/status", Into: &status})
	return status, err
}
