// Package httpserver is the HTTP server that nodes and services share, over fasthttp: routes, problem documents
// (RFC 9457), limits, timeouts, and a Close that lets requests finish.
//
// Everything from outside is bounded: the request's headers, its body, the time to send it, and the number of
// connections. Paths are matched as they were sent: each segment is decoded once, and dots and double slashes are not
// cleaned. A handler that panics ends its own request with status 500, not the process. Requests that
// pages of other sites cause are rejected; see Hosts.
//
// Add routes before Serve. Listen and Serve are called once each; Close may be called from any goroutine and at any
// time, even before Serve.
package httpserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/metrics"
)

// Config is the configuration of a Server. All fields are required, except those where 0 has a meaning.
type Config struct {
	Name   string // sent as the Server header
	Logger *slog.Logger

	MaxHeaderBytes int // of the request line and the headers together
	MaxBodyBytes   int
	// BodyMemory bounds the bodies of all requests together. Their decoded forms get three times as much.
	BodyMemory int
	// DrainLargeBodies leaves a body whose length is above the limit to its handler, and reads past it before the
	// response. Otherwise the server rejects the request at once.
	DrainLargeBodies bool

	// MaxConnections bounds the connections that may send requests. Idle ones give way to new ones, and a few more are
	// accepted for probes; see admission.go.
	MaxConnections      int
	MaxConnectionsPerIP int // 0: no limit
	// MaxStreams and MaxStreamsPerIP are the same limits for Request.Stream; 0: no streams.
	MaxStreams, MaxStreamsPerIP int
	MaxFiles                    int // of all connections, including streams; 0: no limit

	ReadTimeout    time.Duration // to receive one request, and again for the rest of a rejected one
	WriteTimeout   time.Duration // to send one response
	IdleTimeout    time.Duration // between requests
	RequestTimeout time.Duration // of Request.Context; 0: it ends only with the server

	MaxPathSegments int  // 0: no limit
	TrimSlashes     bool // ignore slashes at both ends of paths; otherwise /v1/orders/ is another path than /v1/orders

	// ToProblem returns the response to a handler's error that is not a *Problem. ErrPanic was logged already.
	ToProblem func(*Request, error) *Problem
	// Reject returns the response to a request that could not be read or comes from another site, and
	// to a connection above a limit.
	Reject func(status int, reason error) *Problem
	// NoRoute returns the response when no handler serves the path (allowed is empty) or the method. hint is that of
	// the matching route without a handler, if any.
	NoRoute func(r *Request, allowed []string, hint string) *Problem
	// Restate, unless nil, may replace the problem document that is already in the response.
	Restate func(*Request, *Problem)
	// Observe is called for every request that was read; route is nil when none matched.
	Observe func(route *Route, status int, took time.Duration)
	Metrics Metrics
}

// Metrics are the counters of a server; any may be nil.
type Metrics struct {
	ConnectionsOpened   *metrics.Counter // accepted
	ConnectionsClosed   *metrics.Counter // of those that were accepted
	ConnectionsRejected *metrics.Counter // above a limit
	MalformedRequests   *metrics.Counter
	Panics              *metrics.Counter
}

var errMalformed = errors.New("not a valid HTTP/1.1 request")

// ErrPanic is wrapped by the error of a handler that panicked.
var ErrPanic = errors.New("the handler panicked")

// A Server answers HTTP requests on one listener.
type Server struct {
	config Config
	routes []Route
	conns  *connections
	bodies bodyMemory
	http   fasthttp.Server

	hosts    Hosts
	loopback bool // the listener is on a loopback address

	ctx    context.Context // ends when Close begins; the parent of every request's context
	cancel context.CancelFunc
	closed sync.Once
}

// New returns a server without routes.
func New(config Config) *Server {
	s := &Server{config: config}
	s.bodies = bodyMemory{budget.New(int64(config.BodyMemory)), budget.New(decodedShare * int64(config.BodyMemory))}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.http = fasthttp.Server{
		Handler:                      s.serve,
		ErrorHandler:                 s.respondMalformed,
		Logger:                       fasthttpLogger{config.Logger},
		Name:                         config.Name,
		ReadBufferSize:               config.MaxHeaderBytes,
		MaxRequestBodySize:           config.MaxBodyBytes,
		StreamRequestBody:            true,
		ReadTimeout:                  config.ReadTimeout,
		WriteTimeout:                 config.WriteTimeout,
		IdleTimeout:                  config.IdleTimeout,
		DisablePreParseMultipartForm: true,
		NoDefaultContentType:         true,
		SecureErrorLogMessage:        true,
	}
	if !config.DrainLargeBodies {
		s.rejectLargeBodiesUnread()
	}
	s.conns = newConnections(&s.config, s.http.ServeConn)
	s.http.ConnState = s.conns.onStateChange
	return s
}

// Listen sets the listener, which Close closes.
func (s *Server) Listen(listener net.Listener) {
	// fasthttp takes the date from a goroutine that never ends. A network in memory belongs to a simulation, where
	// every goroutine has to end.
	_, tcp := listener.Addr().(*net.TCPAddr)
	s.http.NoDefaultDate = !tcp
	s.loopback = isLoopback(listener.Addr())
	s.conns.listen(listener)
}

// Serve answers requests until Close, then returns nil. An error means that the listener broke.
func (s *Server) Serve() error { return s.conns.accept() }

// Close stops listening and ends the contexts of all requests. It lets requests finish until ctx ends, then closes their
// connections; cut says how many. More calls do nothing.
func (s *Server) Close(ctx context.Context) (cut int, err error) {
	s.closed.Do(func() {
		s.cancel()
		cut, err = s.conns.close(ctx)
	})
	return cut, err
}

func (s *Server) serve(http *fasthttp.RequestCtx) {
	start := time.Now()
	served, ok := http.Conn().(*conn)
	if ok {
		served.last = http
	}
	r := &Request{HTTP: http, Context: s.ctx, server: s}
	if s.config.RequestTimeout > 0 {
		var cancel context.CancelFunc
		r.Context, cancel = context.WithTimeout(s.ctx, s.config.RequestTimeout)
		defer cancel()
	}
	route, err := s.find(r)
	if foreign := s.checkSite(r); foreign != nil {
		err = foreign
	}
	if exceeded := s.checkLimits(r, served, route); exceeded != nil {
		err = exceeded
	}
	if err == nil {
		err = s.call(route, r)
	}
	if err != nil {
		s.discardBody(http)
		var p *Problem
		if !errors.As(err, &p) {
			p = s.config.ToProblem(r, err)
		}
		if p.write(&http.Response); s.config.Restate != nil {
			s.config.Restate(r, p)
		}
	} else if r.stream != nil {
		s.detach(r, served)
	}
	if s.ctx.Err() != nil {
		http.Response.SetConnectionClose()
	}
	s.config.Observe(route, http.Response.StatusCode(), time.Since(start))
}

// discardedBodies is how many bodies of the largest allowed size discardBody reads at most.
const discardedBodies = 4

// discardBody reads what a refused request's handler has left of the body. The connection is closed afterwards, and a
// client that is still sending may then get a reset instead of the response, and send the same request again and again.
func (s *Server) discardBody(http *fasthttp.RequestCtx) {
	if body := http.RequestBodyStream(); body != nil {
		_, err := io.CopyN(io.Discard, body, int64(discardedBodies*s.config.MaxBodyBytes))
		if err == nil { // The limit was reached before the end.
			closeAfterLingering(http)
		}
	}
}

// call calls the handler and turns a panic into an error.
func (s *Server) call(route *Route, r *Request) (err error) {
	defer r.releaseBody()
	defer func() {
		if cause := recover(); cause != nil {
			s.config.Metrics.Panics.Add(1)
			s.config.Logger.Error("http handler panicked", "path", string(r.HTTP.Path()), "panic", cause, "stack", string(debug.Stack()))
			err = ErrPanic
		}
	}()
	return route.Handler(r)
}

// respondMalformed responds to a request that could not be read. The connection is closed afterwards.
func (s *Server) respondMalformed(http *fasthttp.RequestCtx, err error) {
	s.config.Metrics.MalformedRequests.Add(1)
	status, reason := fasthttp.StatusBadRequest, errMalformed // fasthttp's error may quote the request
	var small *fasthttp.ErrSmallBuffer
	var timeout interface{ Timeout() bool }
	switch {
	case errors.As(err, &small):
		status, reason = fasthttp.StatusRequestHeaderFieldsTooLarge, fmt.Errorf("the headers are larger than %d bytes", s.config.MaxHeaderBytes)
	case errors.Is(err, fasthttp.ErrBodyTooLarge):
		status, reason = fasthttp.StatusRequestEntityTooLarge, s.bodyTooLarge()
	case errors.As(err, &timeout) && timeout.Timeout():
		status, reason = fasthttp.StatusRequestTimeout, fmt.Errorf("the request did not arrive within %s", s.config.ReadTimeout)
	}
	closeAfterLingering(http)
	// fasthttp sets no deadline for this response, and the last one may have passed while it waited for the request.
	_ = http.Conn().SetWriteDeadline(time.Now().Add(s.config.WriteTimeout)) // If this fails, so does the write.
	s.config.Reject(status, reason).write(&http.Response)
}

// fasthttpLogger passes fasthttp's messages on.
type fasthttpLogger struct{ logger *slog.Logger }

// Printf implements fasthttp.Logger.
func (l fasthttpLogger) Printf(format string, args ...any) {
	l.logger.Warn("http server", "message", fmt.Sprintf(format, args...))
}
