package framework

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/web"
)

// A Client calls the operations API of a running service.
type Client struct{ web componentCaller }

// A componentCaller adds the name of a component to each call, if it has one.
type componentCaller struct {
	*web.Client
	component string
}

func (c componentCaller) Do(ctx context.Context, call web.Call) (web.Response, error) {
	if c.component != "" {
		path, query, _ := strings.Cut(call.Path, "?")
		call.Path = strings.TrimSuffix(path+"?component="+url.QueryEscape(c.component)+"&"+query, "&")
	}
	return c.Client.Do(ctx, call)
}

// NewClient returns a client of the service at address, "host:port"; for security see web.NewClient.
func NewClient(address string, dial web.Dial, security ...client.Security) *Client {
	return &Client{web: componentCaller{Client: web.NewClient(address, dial, security...)}}
}

// Component returns a client of one component of a program that runs MainAll.
func (c *Client) Component(name string) *Client {
	return &Client{web: componentCaller{c.web.Client, name}}
}

// Alive returns nil if the service responds. It does not wait for the log.
func (c *Client) Alive(ctx context.Context) error {
	_, err := c.web.Do(ctx, web.Call{Path: "/healthz"})
	return err
}

// Status returns the service's status.
func (c *Client) Status(ctx context.Context) (Status, error) {
	var status Status
	_, err := c.web.Do(ctx, web.Call{Path: "/ops/status", Into: &status})
	return status, err
}

// Digest returns the digest of its state, at the given offsets if cut is not "".
func (c *Client) Digest(ctx context.Context, cut string) (DigestReport, error) {
	var report DigestReport
	_, err := c.web.Do(ctx, web.Call{Path: "/ops/state/digest?cut=" + url.QueryEscape(cut), Into: &report})
	return report, err
}

// Parked returns parked records, at most limit of them.
func (c *Client) Parked(ctx context.Context, limit int) (ParkedReport, error) {
	var report ParkedReport
	_, err := c.web.Do(ctx, web.Call{Path: fmt.Sprintf("/ops/parked?limit=%d", limit), Into: &report})
	return report, err
}

// ReplayParked retries all parked records.
func (c *Client) ReplayParked(ctx context.Context) (ParkedChange, error) {
	var change ParkedChange
	_, err := c.web.Do(ctx, web.Call{Method: http.MethodPost, Path: "/ops/parked/replay", Into: &change})
	return change, err
}

// DropParked skips the chosen parked records permanently.
func (c *Client) DropParked(ctx context.Context, choice ParkedChoice) (ParkedChange, error) {
	var change ParkedChange
	_, err := c.web.Do(ctx, web.Call{Method: http.MethodPost, Path: "/ops/parked/drop", Body: choice, Into: &change})
	return change, err
}

// StartRebuild rebuilds the state in the background. With install, the service switches to the new state if it equals
// the live one.
func (c *Client) StartRebuild(ctx context.Context, install bool) error {
	options := map[string]string{"switch": "manual"}
	if install {
		options["switch"] = "when-equal"
	}
	_, err := c.web.Do(ctx, web.Call{Method: http.MethodPost, Path: "/ops/rebuild", Body: options})
	return err
}

// Rebuild returns the status of the newest rebuild.
func (c *Client) Rebuild(ctx context.Context) (RebuildReport, error) {
	var report RebuildReport
	_, err := c.web.Do(ctx, web.Call{Path: "/ops/rebuild", Into: &report})
	return report, err
}
