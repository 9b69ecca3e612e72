package provider

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

// A Client calls the provider. Calls are idempotent by key.
type Client struct{ web *web.Client }

// NewClient returns a client of the provider at address, "host:port"; for security see web.NewClient.
func NewClient(address string, dial web.Dial, security ...client.Security) *Client {
	return &Client{web: web.NewClient(address, dial, security...)}
}

// A Status is the provider's status.
type Status struct {
	framework.Status
	Ledger string `json:"ledger"` // identity of its data directory
}

// Status returns the provider's status.
func (c *Client) Status(ctx context.Context) (Status, error) {
	var status Status
	_, err := c.web.Do(ctx, web.Call{Path: "/ops/status", Into: &status})
	return status, err
}

// Charge charges, or returns the result of the first charge with this key.
func (c *Client) Charge(ctx context.Context, charge Charge) (Entry, error) {
	var entry Entry
	_, err := c.web.Do(ctx, web.Call{Method: http.MethodPost, Path: "/v1/charges", Body: charge, Into: &entry})
	return entry, err
}

// Void refunds the charge with a key and prevents any further one.
func (c *Client) Void(ctx context.Context, key string) (Entry, error) {
	var entry Entry
	_, err := c.web.Do(ctx, web.Call{Method: http.MethodPost, Path: "/v1/voids", Body: map[string]string{"key": key}, Into: &entry})
	return entry, err
}

// Ledger returns the entries after a key ("" is the start) and the totals of all.
func (c *Client) Ledger(ctx context.Context, after string) (Ledger, error) {
	var page Ledger
	_, err := c.web.Do(ctx, web.Call{Path: "/v1/ledger?after=" + url.QueryEscape(after), Into: &page})
	return page, err
}

// SetMode sets the mode for new charges: "ok" or "decline".
func (c *Client) SetMode(ctx context.Context, mode string) error {
	_, err := c.web.Do(ctx, web.Call{Method: http.MethodPut, Path: "/v1/mode", Body: map[string]string{"mode": mode}})
	return err
}

// pageTimeout bounds the request for one page of the ledger.
const pageTimeout = 30 * time.Second

// Entries visits all entries of the ledger in the order of their keys.
func (c *Client) Entries(ctx context.Context, visit func(Entry)) error {
	for after := ""; ; {
		var page Ledger
		request, cancel := context.WithTimeout(ctx, pageTimeout)
		_, err := c.web.Do(request, web.Call{Path: "/v1/ledger?totals=false&after=" + url.QueryEscape(after), Into: &page})
		cancel()
		if err != nil {
			return err
		}
		for _, entry := range page.Entries {
			visit(entry)
		}
		if after = page.Next; after == "" {
			return nil
		}
	}
}
