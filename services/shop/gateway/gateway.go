// Package gateway is the public HTTP API of the shop, for customers and operators.
//
// It has no state. An order is accepted when order.submitted is in the log, which also recognizes retries, through any number of
// gateways. Decisions on orders are taken by the other services: their status comes from the read model, and their history from the log,
// stream by stream.
//
// Idempotency: the order's id is chosen by the client, or derived from customer and Idempotency-Key. order.submitted is appended with
// the condition that the stream is new. Otherwise the request is compared with the stored one: the
// same request gets the same response, and another body with the same id or key gets 422.
//
// Outages: a command waits for a leader in the gateway, and only while its customer is connected. A
// 503 has the type ProblemNotStored or ProblemOutcomeUnknown.
//
// Addresses are encrypted with the customer's key before they reach the log.
//
// Read your own writes: responses have a Consistency-Token. A read with this token is answered from a view that includes the write, or
// with 503.
//
// Overload: while orders wait more than a minute for the order service or for a free payment call,
// new orders get 429. While a service is down, orders are accepted and wait in the log.
//
// A Gateway is safe for concurrent use. Run ends every goroutine that it started.
//
// This package is part of Stela's implementation, and its API may change in any release.
package gateway

import (
	"context"
	_ "embed" // for the contract
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

const (
	appendTimeout = 5 * time.Second
	readTimeout   = 5 * time.Second
	statusTimeout = 2 * time.Second
)

// A Service is an instance of a service that the gateway calls.
type Service struct {
	Name    string
	Address string // HTTP address, "host:port"
	// Optional says that orders do not depend on the service. The status lists it only while it
	// responds, and is never degraded because of it.
	Optional bool
}

// Config configures the gateway.
type Config struct {
	// Client accesses the log. The gateway does not close it.
	Client *client.Client
	// Topics are created at the start if they do not exist.
	Topics []client.Topic
	// Services are the services in /v1/status. They must include query, inventory and order.
	// Repeat a name for each instance: calls then fail over between them.
	Services []Service
	// Local names the services that run in the gateway's process. /readyz speaks for the process, so it
	// waits for them. It does not wait for the others, since the gateway accepts orders without them.
	Local []string
	// Currency is the default currency of orders.
	Currency string
	// Address is the gateway's address, "host:port".
	Address string
	// AllowedHosts are further host names of the server; see web.Server.AllowHosts.
	AllowedHosts []string
	// Listen opens the listener. Default: TCP.
	Listen func(address string) (net.Listener, error)
	// Dial connects to the services. Default: TCP.
	Dial web.Dial
	// Security is how the gateway logs in at the services.
	Security client.Security
	// Guard stands before all routes; nil: everybody may do everything.
	Guard web.Guard
	// Now is the clock. Default: time.Now.
	Now func() time.Time
	// Logger defaults to no logging.
	Logger *slog.Logger
}

// A Gateway serves the public API.
type Gateway struct {
	config   Config
	web      *web.Server
	services map[string]*instances
	names    []string // of services, in the order of the configuration

	keys      *personal.Keys
	keysReady chan struct{} // closed once the key topic exists

	noLeaderAt atomic.Pointer[time.Time] // when a command last found no leader; nil if none has failed

	mu           sync.Mutex // guards lag, lagCheckedAt
	lag          float64    // the last known backlog in seconds
	lagCheckedAt time.Time  // when lag was read
}

// New returns a gateway.
func New(config Config) (*Gateway, error) {
	if config.Listen == nil {
		config.Listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	if config.Now == nil {
		config.Now = time.Now
	}
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	if config.Currency == "" {
		config.Currency = event.DefaultCurrency
	}
	g := &Gateway{config: config, services: map[string]*instances{}, web: web.NewServer("stela-"+event.Gateway, config.Logger)}
	g.keys, g.keysReady = personal.NewKeys(config.Client, event.OrderKeys), make(chan struct{})
	for _, service := range config.Services {
		s := g.services[service.Name]
		if s == nil {
			s = &instances{name: service.Name, optional: service.Optional}
			g.services[s.name], g.names = s, append(g.names, s.name)
		}
		s.clients = append(s.clients, web.NewClient(service.Address, config.Dial, config.Security))
	}
	for _, name := range append([]string{event.Query, event.Inventory, event.Order}, config.Local...) {
		if g.services[name] == nil {
			return nil, fmt.Errorf("gateway: no address for %s", name)
		}
	}
	g.web.Protect(config.Guard)
	g.web.Trace(config.Client.TracerProvider())
	g.web.AllowHosts(config.Address, config.AllowedHosts)
	g.routes()
	return g, nil
}

// contract is the description of the API, which is also served.
//
//go:embed openapi.yaml
var contract []byte

func (g *Gateway) routes() {
	g.web.Handle(http.MethodGet, "/openapi.yaml", func(r *web.Request) error {
		r.Bytes(http.StatusOK, "application/yaml", contract)
		return nil
	})
	g.web.Handle(http.MethodPost, "/v1/orders", g.submit)
	g.web.Handle(http.MethodGet, "/v1/orders", g.forward(event.Query))
	g.web.Handle(http.MethodGet, "/v1/orders/{id}", g.get)
	g.web.Handle(http.MethodGet, "/v1/orders/{id}/events", g.history)
	g.web.Handle(http.MethodPost, "/v1/orders/{id}/cancel", g.cancel)
	g.web.Handle(http.MethodGet, "/v1/stock", g.forward(event.Query))
	g.web.Handle(http.MethodGet, "/v1/stock/{sku}", g.forward(event.Query))
	g.web.Handle(http.MethodPost, "/v1/stock/{sku}/receive", g.forward(event.Inventory))
	g.web.Handle(http.MethodPost, "/v1/stock/{sku}/adjust", g.forward(event.Inventory))
	g.web.Handle(http.MethodGet, "/v1/status", g.status)
	g.web.Handle(http.MethodGet, "/v1/services/{name}/rebuild", g.rebuild)
	g.web.Handle(http.MethodPost, "/v1/services/{name}/rebuild", g.rebuild)
	g.web.Handle(http.MethodGet, "/", func(r *web.Request) error { return serveFile(r, "index.html") })
	g.web.Handle(http.MethodGet, "/assets/{file}", func(r *web.Request) error { return serveFile(r, r.Name("file")) })
	g.web.Handle(http.MethodGet, "/healthz", func(r *web.Request) error {
		return r.JSON(http.StatusOK, map[string]string{"status": "ok"})
	})
	g.web.HandleMetrics(event.Gateway, g.config.Client.Ping)
	g.web.Handle(http.MethodGet, "/readyz", g.ready)
}

// Routes returns all routes.
func (g *Gateway) Routes() []string { return g.web.Routes() }

// Run serves until ctx ends, and then returns nil. It returns an error if an existing topic cannot be used.
func (g *Gateway) Run(ctx context.Context) error {
	listener, err := g.config.Listen(g.config.Address)
	if err != nil {
		return fmt.Errorf("gateway: listen on %s: %w", g.config.Address, err)
	}
	served := make(chan error, 1)
	go func() { served <- g.web.Serve(listener) }() // ends with web.Close below
	if err = framework.EnsureTopics(ctx, g.config.Client, g.config.Topics, g.config.Logger); err == nil {
		var wait sync.WaitGroup
		wait.Go(func() { g.watchKeys(ctx) })
		g.monitor(ctx)
		wait.Wait()
	} else {
		err = fmt.Errorf("gateway: %w", err)
	}
	closing, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	for _, s := range g.services {
		s.close()
	}
	return errors.Join(err, g.web.Close(closing), <-served)
}

// forward proxies a request to a service.
func (g *Gateway) forward(service string) web.Handler {
	return func(r *web.Request) error {
		response, err := g.proxy(r, service, nil)
		if err == nil {
			r.Bytes(response.Status, response.Headers["Content-Type"], response.Body)
		}
		return err
	}
}

// forwardedHeaders are passed on in requests and responses.
var forwardedHeaders = [...]string{"Consistency-Token", "Idempotency-Key", "ETag", "Retry-After"}

// proxy passes a request to a service, and sets the headers of the response.
func (g *Gateway) proxy(r *web.Request, service string, into any) (web.Response, error) {
	call := web.Call{Method: r.Method(), Path: r.Path(), Into: into, Headers: map[string]string{}}
	if query := r.RawQuery(); query != "" {
		call.Path += "?" + query
	}
	if body := r.Body(); len(body) > 0 {
		call.Body = body
	}
	for _, name := range forwardedHeaders {
		if value := r.Header(name); value != "" {
			call.Headers[name] = value
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), maxForward)
	defer cancel()
	response, err := g.services[service].do(ctx, call)
	var problem *web.Problem
	if err != nil && !errors.As(err, &problem) {
		return response, web.NewProblem(http.StatusServiceUnavailable, "the %s service is not responding", service).WithRetryAfter(1)
	}
	for _, name := range forwardedHeaders {
		if value := response.Headers[http.CanonicalHeaderKey(name)]; value != "" {
			r.SetHeader(name, value)
		}
	}
	return response, err
}
