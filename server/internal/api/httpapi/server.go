package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
)

// A Server is the HTTP server of a node. It owns the connections, and passes each request to the handler of its resource.
type Server struct {
	config   Config
	http     *httpserver.Server
	logins   *logins
	unrouted *metrics.Counter
}

// New returns a server that is listening. Serve answers requests.
func New(config Config) (*Server, error) {
	config = config.withDefaults()
	if config.Broker == nil {
		return nil, errors.New("http server without a broker")
	}
	s := newServer(config, newParts(&config, newBrokerAPI(config.Broker)))
	listener, err := config.Network.Listen(config.Address)
	if err != nil {
		return nil, fmt.Errorf("http: %w", err)
	}
	s.listen(listener)
	return s, nil
}

// newServer returns a server without a listener. Tests use it without a broker.
func newServer(config Config, shared *parts) *Server {
	registry := config.Metrics
	s := &Server{
		config: config, logins: shared.logins,
		unrouted: registry.Counter("stela_http_unrouted_requests_total", "HTTP requests with an unknown path or method."),
	}
	s.http = httpserver.New(httpserver.Config{
		Name:                "stela",
		Logger:              config.Logger,
		MaxHeaderBytes:      maxHeaderBytes,
		MaxBodyBytes:        config.MaxBodyBytes,
		DrainLargeBodies:    true,
		BodyMemory:          config.MaxBytesInFlight,
		MaxConnections:      config.MaxConnections,
		MaxConnectionsPerIP: config.MaxConnectionsPerIP,
		MaxStreams:          config.MaxSubscriptions,
		MaxStreamsPerIP:     config.MaxSubscriptionsPerIP,
		MaxFiles:            config.MaxFiles,
		ReadTimeout:         config.ReadTimeout,
		WriteTimeout:        config.WriteTimeout,
		IdleTimeout:         config.IdleTimeout,
		RequestTimeout:      config.RequestTimeout,
		MaxPathSegments:     maxPathSegments,
		ToProblem:           s.toResponse,
		Reject:              s.reject,
		NoRoute:             noRoute,
		Restate:             restateForRegistry,
		Observe:             s.observe,
		Metrics: httpserver.Metrics{
			ConnectionsOpened:   registry.Counter("stela_http_connections_opened_total", "HTTP connections accepted."),
			ConnectionsClosed:   registry.Counter("stela_http_connections_closed_total", "HTTP connections that were accepted and are now closed."),
			ConnectionsRejected: registry.Counter("stela_http_connections_refused_total", "HTTP connections rejected because of a connection limit."),
			MalformedRequests:   registry.Counter("stela_http_unreadable_requests_total", "Connections closed because of a malformed HTTP request."),
			Panics:              registry.Counter("stela_http_panics_total", "HTTP requests whose handler panicked."),
		},
	})
	s.http.SetHosts(httpserver.Hosts{
		Address: config.Address, Allowed: config.AllowedHosts, LoginRequired: config.Access != nil && config.Access.Required,
	})
	shared.addHandlers(s.http, &config)
	if config.Extend != nil {
		config.Extend(s.http, shared.counted)
	}
	return s
}

// listen takes ownership of the listener.
func (s *Server) listen(listener net.Listener) {
	s.http.Listen(listener)
}

// Serve answers requests until Close, then returns nil. An error means that the listener broke.
func (s *Server) Serve() error {
	if err := s.http.Serve(); err != nil {
		return fmt.Errorf("http: %w", err)
	}
	return nil
}

// Close stops listening, gives requests Config.CloseTimeout to finish, and closes all connections. Reads that
// wait for a version end at once. Further calls do nothing.
func (s *Server) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), s.config.CloseTimeout)
	defer cancel()
	_, err := s.http.Close(ctx)
	return err
}

// observe updates the metrics after a request.
func (s *Server) observe(route *httpserver.Route, status int, took time.Duration) {
	if route == nil {
		s.unrouted.Add(1)
		return
	}
	route.Metrics.RecordResponse(status)
	route.Metrics.Latency.Observe(took)
}

// noRoute is the response to a request whose path or method is not served.
func noRoute(r *httpserver.Request, allowed []string, hint string) *problem {
	if len(allowed) == 0 {
		if hint == "" {
			hint = "the routes are listed in /openapi.yaml"
			if !strings.HasPrefix(r.Path(), "/v1/") {
				hint += "; a proxy that serves them below a path must name that path in the header " + httpserver.PrefixHeader
			}
		}
		return newProblem(fasthttp.StatusNotFound, "no-route", "no such route", "%s", hint)
	}
	methods := strings.Join(allowed, ", ")
	if hint == "" {
		hint = "allowed here: " + methods
	}
	r.HTTP.Response.Header.Set("Allow", methods)
	return newProblem(fasthttp.StatusMethodNotAllowed, "method-not-allowed", "method not allowed", "%s", hint)
}

// reject is the response to a request that could not be read or comes from another site, and to a
// connection above a limit.
func (s *Server) reject(status int, reason error) *problem {
	switch status {
	case fasthttp.StatusRequestHeaderFieldsTooLarge:
		return newProblem(status, "head-too-large", "request headers too large", "limit %d bytes", maxHeaderBytes)
	case fasthttp.StatusForbidden:
		return foreignSite(reason)
	case fasthttp.StatusRequestEntityTooLarge:
		return newProblem(status, "body-too-large", "the body is too large", "limit %d bytes", s.config.MaxBodyBytes)
	case fasthttp.StatusRequestTimeout:
		return newProblem(status, "request-timeout", "the request did not arrive in time", "limit %s", s.config.ReadTimeout)
	case fasthttp.StatusServiceUnavailable, fasthttp.StatusTooManyRequests:
		p := outOfMemory("%v", reason)
		p.Status = status
		return p
	}
	return badRequest("%v", reason)
}

// toResponse returns the response to an error, with the header that 401 needs.
func (s *Server) toResponse(r *httpserver.Request, err error) *problem {
	p := toLoggedProblem(s.config.Logger, err)
	if p.Status == fasthttp.StatusUnauthorized && !r.OwnLogin {
		s.logins.challenge(r)
	}
	if p.Status == fasthttp.StatusUnauthorized && r.Session != nil {
		r.Session.End()
	}
	return p
}
