package main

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

// A nodeAPI calls the HTTP API of chosen nodes. Unlike the client library, it does not retry, because
// its callers want to know which nodes respond.
type nodeAPI struct {
	web    *http.Client
	scheme string
	named  []string // the addresses of --http
}

// nodeAPI returns a client of the nodes. The caller closes it.
func (g *globalFlags) nodeAPI() (*nodeAPI, error) {
	if g.brokersNamed && !g.httpNamed {
		return nil, command.Usagef("this command uses the HTTP API, whose default address may be in another cluster than --brokers; add --http")
	}
	config, err := g.libraryConfig()
	if err != nil {
		return nil, err
	}
	config.Dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	web, scheme := config.HTTPClient()
	// The login is added to every request, so a redirect would take it elsewhere.
	web.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &nodeAPI{web: web, scheme: scheme, named: config.HTTP}, nil
}

func (a *nodeAPI) baseURL(address string) string { return network.BaseURL(a.scheme, address) }

func (a *nodeAPI) close() { a.web.CloseIdleConnections() }

// send makes a request without a body. It returns a successful response, whose body the caller closes.
// If the node responds with an error, that is a *client.StatusError.
func (a *nodeAPI) send(ctx context.Context, method, address, path string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, a.baseURL(address)+path, http.NoBody)
	if err != nil {
		return nil, err
	}
	return a.do(request)
}

// do is send for any request.
func (a *nodeAPI) do(request *http.Request) (*http.Response, error) {
	response, err := a.web.Do(request)
	if err != nil || response.StatusCode < http.StatusMultipleChoices {
		return response, err
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxDocumentBytes)) // The status remains.
	var problem struct{ Type, Title, Detail string }
	if json.Unmarshal(body, &problem) != nil {
		problem.Detail = string(body[:min(len(body), localcluster.MaxReasonBytes)])
	}
	return nil, fmt.Errorf("ask %s for %s: %w", request.URL.Host, request.URL.RequestURI(), &client.StatusError{
		Status: response.StatusCode, Kind: strings.TrimPrefix(problem.Type, "urn:stela:problem:"),
		Title: cmp.Or(problem.Title, http.StatusText(response.StatusCode)), Detail: problem.Detail,
	})
}

// sendToAny is like send, and tries the named nodes until one gives a response that the others would repeat.
func (a *nodeAPI) sendToAny(ctx context.Context, method, path string) (response *http.Response, err error) {
	for _, address := range a.named {
		response, err = a.send(ctx, method, address, path)
		status, responded := errors.AsType[*client.StatusError](err)
		switch {
		case err == nil:
			return response, nil
		case !responded || status.Status == http.StatusServiceUnavailable:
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

// call is like sendToAny for a short request. It decodes the response into result, unless that is nil.
func (a *nodeAPI) call(ctx context.Context, method, path string, result any) error {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	response, err := a.sendToAny(ctx, method, path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if result == nil {
		return nil
	}
	return json.NewDecoder(response.Body).Decode(result)
}

// get is like send, and returns a document.
func (a *nodeAPI) get(ctx context.Context, address, path string) ([]byte, error) {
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

// getJSON is like get, and also decodes the document.
func (a *nodeAPI) getJSON(ctx context.Context, address, path string, value any) ([]byte, error) {
	body, err := a.get(ctx, address, path)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(body, value); err != nil {
		return nil, command.WithHint(fmt.Errorf("%s at %s is invalid: %w", path, address, err), "is that the HTTP address of a node?")
	}
	return body, nil
}

// httpStatus returns the status of a node's error response, or 0 for any other error.
func httpStatus(err error) int {
	if status, ok := errors.AsType[*client.StatusError](err); ok {
		return status.Status
	}
	return 0
}

// A clusterView is the part of /v1/cluster that says where the nodes are.
type clusterView struct {
	Cluster string
	Node    int32 // the node that responded
	Nodes   []viewedNode
}

type viewedNode struct {
	Node      int32
	HTTP      string
	Listeners []struct{ Address string }
}

// addresses returns where a client that reached the cluster at via finds the node. An address is ""
// if it is unknown, or would lead to the client's own machine instead of the node's.
func (n *viewedNode) addresses(via string) (kafka, web string) {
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
