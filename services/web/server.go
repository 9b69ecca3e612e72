package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/internal/fastjson"
)

const (
	maxBodyBytes   = 1 << 20
	bodyMemory     = 64 << 20 // for the bodies of all requests
	maxHeaderBytes = 16 << 10
	maxConnections = 1024
	readTimeout    = 30 * time.Second
	writeTimeout   = 30 * time.Second // of a response, once it is ready
	idleTimeout    = 2 * time.Minute
	jsonContent    = "application/json"
)

// A Handler answers one request.
type Handler func(*Request) error

// A Server answers HTTP requests by routes. Add routes before Serve.
type Server struct {
	http      *httpserver.Server
	handlers  map[string]Handler // by route
	guard     Guard              // nil: none
	tracer    spans.Tracer
	hosts     httpserver.Hosts
	responses [6]atomic.Int64 // by the class of the status; the first is unused
}

// NewServer returns a server without routes. name is sent in the Server header; logger may be nil.
func NewServer(name string, logger *slog.Logger) *Server {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{handlers: map[string]Handler{}}
	s.http = httpserver.New(httpserver.Config{
		Name:           name,
		Logger:         logger,
		MaxHeaderBytes: maxHeaderBytes,
		MaxBodyBytes:   maxBodyBytes,
		BodyMemory:     bodyMemory,
		MaxConnections: min(maxConnections, network.FileLimit()/4), // The state and the calls to others need files too.
		ReadTimeout:    readTimeout,
		WriteTimeout:   writeTimeout,
		IdleTimeout:    idleTimeout,
		TrimSlashes:    true,
		ToProblem: func(r *httpserver.Request, err error) *httpserver.Problem {
			if problem, ok := errors.AsType[*Problem](err); ok {
				return problem.toResponse()
			}
			if errors.Is(err, httpserver.ErrPanic) { // which was logged with its stack
				return NewProblem(http.StatusInternalServerError, "internal error").toResponse()
			}
			logger.Error("request failed", "method", string(r.HTTP.Method()), "path", string(r.HTTP.Path()), "error", err)
			return NewProblem(http.StatusInternalServerError, "internal error; the server's log says more").toResponse()
		},
		Reject: func(status int, reason error) *httpserver.Problem {
			if status == http.StatusRequestHeaderFieldsTooLarge {
				status = http.StatusBadRequest // The services' clients do not expect status 431.
			}
			return NewProblem(status, "%v", reason).toResponse()
		},
		NoRoute: func(r *httpserver.Request, allowed []string, _ string) *httpserver.Problem {
			if len(allowed) > 0 {
				r.HTTP.Response.Header.Set("Allow", strings.Join(allowed, ", "))
				return NewProblem(http.StatusMethodNotAllowed, "%s is not among the methods of %s", r.HTTP.Method(), r.HTTP.Path()).toResponse()
			}
			return NewProblem(http.StatusNotFound, "nothing is served at %s", r.HTTP.Path()).toResponse()
		},
		Observe: func(_ *httpserver.Route, status int, _ time.Duration) {
			s.responses[min(status/100, len(s.responses)-1)].Add(1)
		},
	})
	return s
}

// Handle adds a route for a method and a path such as /v1/orders/{id}/events. If several routes match a
// request, the first one serves it.
func (s *Server) Handle(method, path string, handler Handler) {
	path = "/" + strings.Trim(path, "/")
	if route := method + " " + path; s.handlers[route] == nil {
		s.handlers[route] = handler
	}
	// Health checks need no login, so they must not take the memory for bodies.
	isHealthCheck := method == http.MethodGet && (path == "/healthz" || path == "/readyz")
	// The body is read after the guard has admitted the caller.
	complete := func(r *Request) error {
		if isHealthCheck {
			_ = r.request.SkipBody() // Body repeats the error.
		}
		if r.checkTopic != nil { // CheckTopic admits the caller, and reads the body.
			return handler(r)
		}
		if err := r.readBody(); err != nil {
			return err
		}
		return handler(r)
	}
	isProbe := isHealthCheck || method == http.MethodGet && path == "/metrics"
	s.http.Handle(httpserver.Route{Method: method, Path: path, Probe: isProbe, Handler: func(r *httpserver.Request) error {
		return s.callTraced(&Request{request: r}, path, complete)
	}})
}

// Handler returns the handler of one of Routes, without the guard, so that another server can serve
// it. It returns nil for any other route.
func (s *Server) Handler(route string) Handler { return s.handlers[route] }

// Routes returns the routes in the order in which they were added, as "GET /v1/orders/{id}".
func (s *Server) Routes() []string {
	routes := s.http.Routes()
	list := make([]string, len(routes))
	for i, r := range routes {
		list[i] = r.Method + " " + r.Path
	}
	return list
}

// Serve answers requests until Close, then returns nil. After Close it returns at once.
func (s *Server) Serve(listener net.Listener) error {
	s.hosts.LoginRequired = s.guard != nil
	s.http.SetHosts(s.hosts)
	s.http.Listen(listener)
	if err := s.http.Serve(); err != nil {
		return fmt.Errorf("serve http on %s: %w", listener.Addr(), err)
	}
	return nil
}

// Close stops listening, ends the contexts of all requests, and waits for them to finish until ctx ends. Then
// it closes their connections and returns an error.
func (s *Server) Close(ctx context.Context) error {
	cut, err := s.http.Close(ctx)
	if cut > 0 {
		err = errors.Join(err, ctx.Err())
	}
	if err != nil {
		return fmt.Errorf("close http server: %w", err)
	}
	return nil
}

// A Request is a request and its response. It is valid until the handler returns. Until then, several
// goroutines may use it, except for SetContext, RestrictReads and RequireTopic.
type Request struct {
	// mu guards the headers and the query, which fasthttp changes even when they are read, and the response.
	mu      sync.Mutex
	request *httpserver.Request
	caller  string          // guarded by mu too
	reads   *readCheck      // nil: the caller may read every topic
	traced  context.Context // with the request's span, or else its caller's

	// checkTopic is nil if the guard has admitted the caller for any topic. A pointer keeps requests comparable.
	checkTopic *func(topic string) error
}

// readBody receives the whole body, so that no handler acts on a request that has ended early.
func (r *Request) readBody() error {
	_, err := r.request.Body()
	if p, ok := errors.AsType[*httpserver.Problem](err); ok {
		return NewProblem(p.Status, "%s", p.Detail).WithRetryAfter(p.RetryAfter)
	}
	return nil
}

// Context returns a context that ends when the server closes.
func (r *Request) Context() context.Context {
	if r.traced != nil {
		return r.traced
	}
	return r.request.Context
}

// SetContext replaces the request's context by one that is derived from it, so that a middleware can
// pass values to a handler.
func (r *Request) SetContext(ctx context.Context) { r.traced = ctx }

// Method returns the request's method.
func (r *Request) Method() string { return string(r.request.HTTP.Method()) }

// Path returns the path as it was sent, without query parameters.
func (r *Request) Path() string { return r.request.Path() }

// Name returns the path segment at {name}.
func (r *Request) Name(name string) string { return r.request.Variable(name) }

// Query returns a query parameter, or "" when it is absent.
func (r *Request) Query(name string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return string(r.request.HTTP.QueryArgs().Peek(name))
}

// RawQuery returns the query as it was sent.
func (r *Request) RawQuery() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return string(r.request.HTTP.URI().QueryString())
}

// Header returns a request header, or "" when it is absent.
func (r *Request) Header(name string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.request.Header(name)
}

// Body returns the request's body, which is valid until the handler returns.
// If the body is incomplete or too large, a guard gets nil and the handler does not run.
func (r *Request) Body() []byte {
	body, _ := r.request.Body() // Server.Handle responds with the error.
	return body
}

// QueryInt returns a query parameter as a number from low to high, or fallback when it is absent.
func (r *Request) QueryInt(name string, fallback, low, high int) (int, error) {
	text := r.Query(name)
	if text == "" {
		return fallback, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < low || n > high {
		return 0, NewProblem(http.StatusBadRequest, "%s=%s: wanted a whole number from %d to %d", name, text, low, high)
	}
	return n, nil
}

// SetHeader sets a header of the response.
func (r *Request) SetHeader(name, value string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.request.SetHeader(name, value)
}

// JSON sends body as JSON.
func (r *Request) JSON(status int, body any) error {
	b, err := fastjson.Marshal(body)
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	r.Bytes(status, jsonContent, append(b, '\n'))
	return nil
}

// Bytes sends a body of any type.
func (r *Request) Bytes(status int, contentType string, body []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.request.Bytes(status, contentType, body)
}
