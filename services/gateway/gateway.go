// Package gateway is the public HTTP API of the shop, for customers and operators.
//
// It has no state. An order is accepted when order.submitted is in the log, which also recognizes retries, through any number of
// gateways. Decisions on orders are taken by the other services: their status comes from the read model, and their history from the log,
// stream by stream.
//
// Idempotency: the order's id is chosen by the client, or derived from customer and Idempotency-Key. order.submitted is appended with
// the condition that the stream is new, and its id is derived from order, key and body. The same request gets the same response;
// another body with the same id or key gets 422.
//
// Read your own writes: responses have a Consistency-Token. A read with this token is answered from a view that includes the write, or
// with 503.
//
// Overload: while the order service lags by more than a minute, new orders get 429. If it is down for more than 10 s, orders are
// accepted and processed when it is back.
//
// A Gateway is safe for concurrent use. Run ends every goroutine that it started.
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
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

const (
	appendTimeout = 5 * time.Second
	readTimeout   = 5 * time.Second
	watchPeriod   = time.Second
	statusTimeout = 2 * time.Second
	degradedLag   = 5.0  // lag in seconds above which accepted orders are marked as degraded
	maxLag        = 60.0 // lag in seconds above which orders are rejected
	lagMaxAge     = 10 * time.Second
)

// A Service is a service that the gateway calls.
type Service struct {
	Name    string
	Address string // HTTP address, "host:port"
}

// Config configures the gateway.
type Config struct {
	// Client accesses the log. The gateway does not close it.
	Client *client.Client
	// Topics are created at the start if they do not exist.
	Topics []client.Topic
	// Services are the services in /v1/status. They must include query, inventory and order.
	Services []Service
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
	config  Config
	web     *web.Server
	clients map[string]*web.Client // by service

	mu           sync.Mutex // guards lag, lagCheckedAt
	lag          float64    // the order service's last known lag in seconds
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
	g := &Gateway{config: config, clients: map[string]*web.Client{}, web: web.NewServer("stela-"+event.Gateway, config.Logger)}
	for _, service := range config.Services {
		g.clients[service.Name] = web.NewClient(service.Address, config.Dial, config.Security)
	}
	for _, name := range []string{event.Query, event.Inventory, event.Order} {
		if g.clients[name] == nil {
			return nil, fmt.Errorf("gateway: no address for %s", name)
		}
	}
	g.web.Protect(config.Guard)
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
	g.web.Handle(http.MethodGet, "/v1/stock", g.forward(event.Query))
	g.web.Handle(http.MethodGet, "/v1/stock/{sku}", g.forward(event.Query))
	g.web.Handle(http.MethodPost, "/v1/stock/{sku}/receive", g.forward(event.Inventory))
	g.web.Handle(http.MethodGet, "/v1/status", g.status)
	g.web.Handle(http.MethodGet, "/healthz", func(r *web.Request) error {
		return r.JSON(http.StatusOK, map[string]string{"status": "ok"})
	})
	g.web.HandleMetrics(event.Gateway, g.config.Client.Ping)
	g.web.Handle(http.MethodGet, "/readyz", func(r *web.Request) error {
		ctx, cancel := context.WithTimeout(r.Context(), statusTimeout)
		defer cancel()
		if err := g.config.Client.Ping(ctx); err != nil {
			return web.NewProblem(http.StatusServiceUnavailable, "%v", err).WithRetryAfter(1)
		}
		return r.JSON(http.StatusOK, map[string]string{"status": "ready"})
	})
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
		g.monitorLag(ctx)
	} else {
		err = fmt.Errorf("gateway: %w", err)
	}
	closing, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	for _, c := range g.clients {
		c.Close()
	}
	return errors.Join(err, g.web.Close(closing), <-served)
}

// monitorLag updates the lag of the order service until ctx ends.
func (g *Gateway) monitorLag(ctx context.Context) {
	ticker := time.NewTicker(watchPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		status, err := g.serviceStatus(ctx, event.Order)
		if err != nil {
			continue // currentLag ignores an old value
		}
		g.mu.Lock()
		g.lag, g.lagCheckedAt = status.LagSeconds, g.config.Now()
		g.mu.Unlock()
	}
}

// currentLag returns the lag of the order service in seconds, or 0 if the last value is old: a service that is down
// processes its orders when it is back, and its previous lag says nothing about that.
func (g *Gateway) currentLag() float64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.config.Now().Sub(g.lagCheckedAt) > lagMaxAge {
		return 0
	}
	return g.lag
}

func (g *Gateway) serviceStatus(ctx context.Context, name string) (framework.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var status framework.Status
	_, err := g.clients[name].Do(ctx, web.Call{Path: "/ops/status", Into: &status})
	return status, err
}

// forward proxies a request to a service.
func (g *Gateway) forward(service string) web.Handler {
	return func(r *web.Request) error { return g.proxy(r, service, r.Path()) }
}

// forwardedHeaders are passed on in requests and responses.
var forwardedHeaders = [...]string{"Consistency-Token", "Idempotency-Key", "ETag", "Retry-After"}

func (g *Gateway) proxy(r *web.Request, service, path string) error {
	call := web.Call{Method: r.Method(), Path: path, Headers: map[string]string{}}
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
	response, err := g.clients[service].Do(ctx, call)
	var problem *web.Problem
	if err != nil && !errors.As(err, &problem) {
		return web.NewProblem(http.StatusServiceUnavailable, "the %s service is not responding", service).WithRetryAfter(1)
	}
	for _, name := range forwardedHeaders {
		if value := response.Headers[http.CanonicalHeaderKey(name)]; value != "" {
			r.SetHeader(name, value)
		}
	}
	r.Bytes(response.Status, response.Headers["Content-Type"], response.Body)
	return nil
}

// A Status is the status of the shop in /v1/status.
type Status struct {
	Status   string             `json:"status"` // ok or degraded
	Log      string             `json:"log"`    // ok, or an error
	Services []framework.Status `json:"services"`

	Cluster string `json:"cluster,omitempty"` // the ID of the log's cluster, if the log responds
}

// status responds with the status of the log and of each service.
func (g *Gateway) status(r *web.Request) error {
	status := Status{Status: "ok", Log: "ok", Services: make([]framework.Status, len(g.config.Services))}
	var wait sync.WaitGroup
	for i, service := range g.config.Services {
		wait.Go(func() {
			s, err := g.serviceStatus(r.Context(), service.Name)
			if err != nil {
				s = framework.Status{State: "unreachable", Detail: err.Error(), LagEvents: -1}
			}
			s.Service, s.Address = service.Name, service.Address
			status.Services[i] = s
		})
	}
	ctx, cancel := context.WithTimeout(r.Context(), statusTimeout)
	defer cancel()
	if err := g.config.Client.Ping(ctx); err != nil {
		status.Status, status.Log = "degraded", err.Error()
	} else {
		status.Cluster, _ = g.config.Client.ClusterID(ctx) // A cluster that is still forming has none.
	}
	wait.Wait()
	for _, s := range status.Services {
		if s.State != "ready" || s.LagSeconds > degradedLag {
			status.Status = "degraded"
		}
	}
	return r.JSON(http.StatusOK, status)
}
