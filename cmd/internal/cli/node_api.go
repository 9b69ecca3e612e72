package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/localcluster"
	"github.com/stela-db/stela/internal/network"
)

// maxDocumentBytes bounds one response. The metrics of a node with many partitions are the largest.
const maxDocumentBytes = 128 << 20

// A NodeAPI calls the HTTP API of chosen nodes. Unlike the client library, it does not retry, because
// its callers want to know which nodes respond.
type NodeAPI struct {
	web    *http.Client
	scheme string
	Named  []string // the addresses of --http

	cluster string // Once it is set, nodes of other clusters reject all requests.
}

// NodeAPI returns a client of the nodes. The caller closes it.
func (g *Globals) NodeAPI() (*NodeAPI, error) {
	if g.BrokersNamed && !g.HTTPNamed {
		return nil, command.Usagef("this command uses the HTTP API, whose default address may be in another cluster than --brokers; add --http")
	}
	config, err := g.LibraryConfig()
	if err != nil {
		return nil, err
	}
	config.Dial = (&network.Dialer{Timeout: DialTimeout}).DialContext
	web, scheme := config.HTTPClient()
	// The login is added to every request, so a redirect would take it elsewhere.
	web.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &NodeAPI{web: web, scheme: scheme, Named: config.HTTP}, nil
}

// BaseURL returns the URL of the node at an address.
func (a *NodeAPI) BaseURL(address string) string { return network.BaseURL(a.scheme, address) }

// Close closes the idle connections.
func (a *NodeAPI) Close() { a.web.CloseIdleConnections() }

// send makes a request without a body. It returns a successful response, whose body the caller closes.
// If the node responds with an error, that is a *client.StatusError.
func (a *NodeAPI) send(ctx context.Context, method, address, path string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, a.BaseURL(address)+path, http.NoBody)
	if err != nil {
		return nil, err
	}
	return a.Do(request)
}

// Do is send for any request.
func (a *NodeAPI) Do(request *http.Request) (*http.Response, error) {
	if a.cluster != "" {
		request.Header.Set("Stela-Cluster", a.cluster)
	}
	response, err := a.web.Do(request)
	if err != nil || response.StatusCode < http.StatusMultipleChoices {
		return response, err
	}
	defer response.Body.Close()
	return nil, fmt.Errorf("ask %s for %s: %w", request.URL.Host, request.URL.RequestURI(), statusError(response))
}

// statusError reads a problem document, or an error of the schema registry.
func statusError(response *http.Response) *client.StatusError {
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxDocumentBytes)) // The status remains.
	var problem struct {
		Type, Title, Detail, Message string
		Code                         json.Number `json:"error_code"`
	}
	if json.Unmarshal(body, &problem) != nil {
		problem.Detail = string(body[:min(len(body), localcluster.MaxReasonBytes)])
	}
	return &client.StatusError{
		Status: response.StatusCode, Kind: cmp.Or(strings.TrimPrefix(problem.Type, "urn:stela:problem:"), string(problem.Code)),
		Title: cmp.Or(problem.Title, http.StatusText(response.StatusCode)), Detail: cmp.Or(problem.Detail, problem.Message),
	}
}

// SendToAny is like send, and tries the named nodes until one gives a response that the others would repeat.
func (a *NodeAPI) SendToAny(ctx context.Context, method, path string) (response *http.Response, err error) {
	for _, address := range a.Named {
		earlier := err
		response, err = a.send(ctx, method, address, path)
		status, responded := errors.AsType[*client.StatusError](err)
		switch {
		case err == nil:
			return response, nil
		case !responded || status.Status == http.StatusServiceUnavailable:
		case status.Status == http.StatusMisdirectedRequest:
			err = cmp.Or(earlier, err)
		case status.Kind == "no-route":
			return nil, fmt.Errorf("the node at %s runs an older release; finish the upgrade", address)
		case status.Kind == "change-refused" || status.Kind == "unknown-node":
			return nil, errors.New(status.Detail)
		default:
			return nil, status
		}
	}
	return nil, err
}

// Call is like SendToAny for a short request. It decodes the response into result, unless that is nil.
func (a *NodeAPI) Call(ctx context.Context, method, path string, result any) error {
	ctx, cancel := context.WithTimeout(ctx, ResponseTimeout)
	defer cancel()
	response, err := a.SendToAny(ctx, method, path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if result == nil {
		return nil
	}
	return json.NewDecoder(response.Body).Decode(result)
}

// Get is like send, and returns a document.
func (a *NodeAPI) Get(ctx context.Context, address, path string) ([]byte, error) {
	response, err := a.send(ctx, http.MethodGet, address, path)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, response.Body, maxDocumentBytes))
	if err != nil {
		return nil, fmt.Errorf("ask %s for %s: %w", address, path, err)
	}
	return body, nil
}

// GetJSON is like get, and also decodes the document.
func (a *NodeAPI) GetJSON(ctx context.Context, address, path string, value any) ([]byte, error) {
	body, err := a.Get(ctx, address, path)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(body, value); err != nil {
		return nil, command.WithHint(fmt.Errorf("%s at %s is invalid: %w", path, address, err), "is that the HTTP address of a node?")
	}
	return body, nil
}

// HTTPStatus returns the status of a node's error response, or 0 for any other error.
func HTTPStatus(err error) int {
	if status, ok := errors.AsType[*client.StatusError](err); ok {
		return status.Status
	}
	return 0
}

// A ClusterView is the part of /v1/cluster that says where the nodes are.
type ClusterView struct {
	Cluster string
	Node    int32 // the node that responded
	Nodes   []ViewedNode
}

// A ViewedNode is one node of a ClusterView.
type ViewedNode struct {
	Node      int32
	HTTP      string
	Listeners []struct{ Address string }
}

// Addresses returns where a client that reached the cluster at via finds the node. An address is ""
// if it is unknown, or would lead to the client's own machine instead of the node's.
func (n *ViewedNode) Addresses(via string) (kafka, web string) {
	if len(n.Listeners) > 0 {
		kafka = n.Listeners[0].Address
	}
	// A node registers the HTTP address that it listens on, which may be a wildcard.
	web = n.HTTP
	if host, port, err := net.SplitHostPort(web); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		host, _, _ = net.SplitHostPort(kafka)
		web = net.JoinHostPort(host, port)
	}
	usable := func(address string) string {
		if host, _, _ := net.SplitHostPort(address); host == "" || network.IsLoopback(address) && !network.IsLoopback(via) {
			return ""
		}
		return address
	}
	return usable(kafka), usable(web)
}

// IsRejectedLogin reports whether a node has rejected the caller's login or permissions.
func IsRejectedLogin(err error) bool {
	return HTTPStatus(err) == http.StatusUnauthorized || HTTPStatus(err) == http.StatusForbidden
}

// AddOtherNodes adds the nodes that stay to the named ones, since these may be the one that exits. It
// returns the node that has responded.
func (a *NodeAPI) AddOtherNodes(ctx context.Context, changed int32) (int32, error) {
	var cluster ClusterView
	if err := a.Call(ctx, http.MethodGet, "/v1/cluster", &cluster); err != nil {
		return 0, err
	}
	a.cluster = cluster.Cluster // Behind a mapped port, the nodes' own addresses may lead to another cluster.
	for _, n := range cluster.Nodes {
		if _, web := n.Addresses(a.Named[0]); n.Node != changed && web != "" {
			a.Named = append(a.Named, web)
		}
	}
	return cluster.Node, nil
}
