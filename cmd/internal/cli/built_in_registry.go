package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"

	"github.com/stela-db/stela/client"
)

const registryPath = "/schema-registry"

// ErrRegistryOff means that a cluster does not serve its schema registry.
var ErrRegistryOff = errors.New("the schema registry is off; turn it on with 'stela cluster config set schema.registry.enable=true'")

// A BuiltInRegistry calls the schema registry of a cluster, with the command's TLS and login.
type BuiltInRegistry struct{ api *NodeAPI }

// BuiltInRegistry returns a client of the nodes in --http. The caller closes it.
func (g *Globals) BuiltInRegistry() (*BuiltInRegistry, error) {
	api, err := g.NodeAPI()
	return &BuiltInRegistry{api}, err
}

// RegistryOfBrokers is BuiltInRegistry for a command that uses Kafka's protocol, which does not tell the
// HTTP addresses. Without --http, it tries the default port of the brokers' hosts. Nodes of other clusters
// reject its requests.
func (g *Globals) RegistryOfBrokers(ctx context.Context) (*BuiltInRegistry, error) {
	cl, err := g.Library()
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	cluster, err := cl.ClusterID(ctx)
	if err != nil {
		return nil, err
	}
	named := *g
	if !g.HTTPNamed {
		named.HTTP, named.HTTPNamed = JoinAddresses(atDefaultHTTPPort(g.Brokers)), true
	}
	api, err := named.NodeAPI()
	if err != nil {
		return nil, err
	}
	api.cluster = cluster
	return &BuiltInRegistry{api}, nil
}

func atDefaultHTTPPort(brokers []string) (addresses []string) {
	_, port, _ := net.SplitHostPort(DefaultHTTP)
	for _, broker := range brokers {
		if host, _, err := net.SplitHostPort(broker); err == nil {
			broker = host
		}
		addresses = append(addresses, net.JoinHostPort(broker, port))
	}
	return slices.Compact(addresses)
}

// CloseIdleConnections closes the client. It has the name by which net/http closes a transport.
func (r *BuiltInRegistry) CloseIdleConnections() { r.api.Close() }

// RoundTrip implements http.RoundTripper for requests whose URL is only a path in the registry. It
// tries the nodes until one gives a response that the others would repeat.
func (r *BuiltInRegistry) RoundTrip(request *http.Request) (response *http.Response, err error) {
	for _, address := range r.api.Named {
		if response != nil {
			response.Body.Close()
		}
		response, err = r.sendTo(address, request)
		if err == nil && response.StatusCode != http.StatusServiceUnavailable && response.StatusCode != http.StatusMisdirectedRequest {
			break
		}
	}
	return response, err
}

func (r *BuiltInRegistry) sendTo(address string, request *http.Request) (_ *http.Response, err error) {
	request = request.Clone(request.Context())
	if request.URL, err = url.Parse(r.api.BaseURL(address) + registryPath + request.URL.RequestURI()); err != nil {
		return nil, err
	}
	if request.GetBody != nil {
		if request.Body, err = request.GetBody(); err != nil {
			return nil, err
		}
	}
	if r.api.cluster != "" {
		request.Header.Set("Stela-Cluster", r.api.cluster)
	}
	return r.api.web.Do(request)
}

// Call sends body as JSON, unless it is nil, and decodes the response into result. If the registry
// responds with an error, that is a *client.StatusError whose kind is the registry's error code.
func (r *BuiltInRegistry) Call(ctx context.Context, method, path string, body, result any) error {
	var text []byte
	if body != nil {
		var err error
		if text, err = json.Marshal(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	response, err := r.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return explainRegistryError(statusError(response))
	}
	if err := json.NewDecoder(http.MaxBytesReader(nil, response.Body, maxDocumentBytes)).Decode(result); err != nil {
		return fmt.Errorf("read the response of the schema registry: %w; is --http the HTTP address of a node?", err)
	}
	return nil
}

func explainRegistryError(status *client.StatusError) error {
	switch {
	case status.Kind == "404": // A missing subject, version or schema has a longer code.
		return ErrRegistryOff
	case status.Status == http.StatusNotImplemented:
		return Reword(ErrRegistryOff, status.Detail)
	case status.Status == http.StatusMisdirectedRequest:
		return client.ErrOtherCluster
	case status.Detail == "":
		return status
	}
	return Reword(status, status.Detail)
}
