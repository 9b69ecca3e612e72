package httpapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/api/admin"
	"github.com/stela-db/stela/server/internal/api/registry"
	"github.com/stela-db/stela/server/internal/cluster/membership"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// DefaultRequestTimeout outlasts an election with the default heartbeat timeout.
const DefaultRequestTimeout = 10 * time.Second

// Config is the configuration of a Server. Broker, Admin, Queues, Network and Address are required.
type Config struct {
	Broker     *broker.Broker
	Admin      *admin.Admin
	Queues     *queue.Service
	Membership *membership.Service
	Backup     *backup.Source
	Archiver   *backup.Archiver // nil without a continuous backup
	Network    network.Network
	// Address is the "host:port" to listen on; port 0 picks a free one.
	Address string
	// AllowedHosts are further names of the server; see httpserver.Hosts.
	AllowedHosts []string
	// Metrics are served at /metrics. Default: a new registry.
	Metrics *metrics.Registry
	// Version is the build that /v1/cluster and the metrics report.
	Version string
	Logger  *slog.Logger
	// Access is who may do what; nil: everybody may do everything.
	Access *access.Control
	// Quotas returns the present quotas, nil without any. Default: the cluster's.
	Quotas func() *access.Quotas
	// Meters count what clients have used of them. Default: new ones.
	Meters *access.Meters
	// Schemas decodes the records that reads and searches return. It may be nil.
	Schemas *schemas.Registry
	// Advertise changes the address that Kafka clients are told. It is nil unless this is a development node.
	Advertise func(host string, port int32)
	// Registry is the built-in schema registry. Without it, the server has no routes for one.
	Registry *registry.Registry
	// Extend, if not nil, is called with the HTTP server once it has the routes of the API. Its own
	// routes get their metrics from the second argument.
	Extend func(*httpserver.Server, *metrics.Gateway)

	// MaxBodyBytes bounds the body of a request. Default 4 MiB.
	MaxBodyBytes int
	// MaxResponseBytes bounds the response to a read, which may exceed it by one event. Default 4 MiB.
	MaxResponseBytes int
	// MaxBytesInFlight bounds the bodies of all requests together, and separately the responses to all reads,
	// so that slow readers do not block appends. Decoded bodies get three times as much. Default 64 MiB.
	MaxBytesInFlight int
	// MaxConnections bounds all connections, MaxConnectionsPerIP those from one address except loopback.
	// Default 1024 and 256, or three quarters of the first if that is less.
	MaxConnections      int
	MaxConnectionsPerIP int
	// MaxSubscriptions and MaxSubscriptionsPerIP are the same limits for the connections of
	// subscribers, which do not count towards the others. Default 10,000 and 2,500.
	MaxSubscriptions      int
	MaxSubscriptionsPerIP int

	// ReadTimeout bounds the time to receive a request, WriteTimeout the time to send a response. Default 30
	// s each.
	ReadTimeout, WriteTimeout time.Duration
	// IdleTimeout bounds the time between two requests on a connection. Default 2 min.
	IdleTimeout time.Duration
	// RequestTimeout bounds the time to handle a request, including how long a read waits for minVersion.
	// Default DefaultRequestTimeout.
	RequestTimeout time.Duration
	// CloseTimeout is how long Close waits for requests to finish. Default 5 s.
	CloseTimeout time.Duration
}

// The defaults of Config.MaxConnections and Config.MaxSubscriptions.
const (
	DefaultConnections   = 1024
	DefaultSubscriptions = 10_000
)

// perAddress returns the part of a limit that one address gets. It gets more of a lowered limit,
// because the clients of a small node are often on one machine or behind one proxy.
func perAddress(limit, usual int) int { return min(usual/4, limit-limit/4) }

// maxHeaderBytes bounds the request line and the headers of a request together.
const maxHeaderBytes = 16 << 10

// maxPathSegments bounds the segments of a path; no route has more, even below the console.
const maxPathSegments = 9

// withDefaults returns the configuration with defaults for the fields that are not set.
func (c Config) withDefaults() Config {
	setDefault(&c.MaxBodyBytes, 4<<20)
	setDefault(&c.MaxResponseBytes, 4<<20)
	setDefault(&c.MaxBytesInFlight, 64<<20)
	setDefault(&c.MaxConnections, DefaultConnections)
	setDefault(&c.MaxConnectionsPerIP, perAddress(c.MaxConnections, DefaultConnections))
	setDefault(&c.MaxSubscriptions, DefaultSubscriptions)
	setDefault(&c.MaxSubscriptionsPerIP, perAddress(c.MaxSubscriptions, DefaultSubscriptions))
	setDefault(&c.ReadTimeout, 30*time.Second)
	setDefault(&c.WriteTimeout, 30*time.Second)
	setDefault(&c.IdleTimeout, 2*time.Minute)
	setDefault(&c.RequestTimeout, DefaultRequestTimeout)
	setDefault(&c.CloseTimeout, 5*time.Second)
	if c.Metrics == nil {
		c.Metrics = metrics.NewRegistry()
	}
	if c.Quotas == nil {
		c.Quotas = func() *access.Quotas { return nil }
		if b := c.Broker; b != nil {
			c.Quotas = func() *access.Quotas { return b.View().Access().Quotas() }
		}
	}
	if c.Meters == nil {
		c.Meters = access.NewMeters()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Version == "" {
		c.Version = "unknown"
	}
	return c
}

func setDefault[T int | time.Duration](field *T, value T) {
	if *field <= 0 {
		*field = value
	}
}

// A Server is the HTTP server of a node.
type Server struct {
	config         Config
	logger         *slog.Logger
	broker         brokerAPI
	mappings       []errorMapping
	responseMemory *budget.Budget // for the responses to reads
	coldTurns      chan struct{}  // has an element for each read of events that may wait for the tier
	scrape         chan struct{}  // a semaphore: one scrape runs at a time
	http           *httpserver.Server
	subscriptions  subscriptions
	scans          scans
	counted        *metrics.Gateway
	readvertised   atomic.Pointer[meta.Listener] // see advertise; nil until then
	unrouted       *metrics.Counter
	backups        atomic.Int32 // that are being sent
	verifications  atomic.Int32 // of the tier, that are running
	throttled      *metrics.Counter

	loginFailureLogged atomic.Int64 // when, in nanoseconds of Unix time
}

// New returns a server that is listening. Serve answers requests.
func New(config Config) (*Server, error) {
	config = config.withDefaults()
	if config.Broker == nil {
		return nil, errors.New("gateway without a broker")
	}
	s := newServer(config, newBrokerAPI(config.Broker))
	listener, err := config.Network.Listen(config.Address)
	if err != nil {
		return nil, fmt.Errorf("http: %w", err)
	}
	s.listen(listener)
	s.registerCollector()
	return s, nil
}

// newServer returns a server without a listener, which calls the functions of api. Tests use it without a
// broker.
func newServer(config Config, api brokerAPI) *Server {
	registry := config.Metrics
	s := &Server{
		config:         config,
		logger:         config.Logger,
		broker:         api,
		mappings:       errorMappings(),
		coldTurns:      make(chan struct{}, min(maxColdReads, max(1, config.MaxBytesInFlight/config.MaxResponseBytes))),
		responseMemory: budget.New(int64(config.MaxBytesInFlight)),
		scrape:         make(chan struct{}, 1),
		subscriptions:  newSubscriptions(&config),
		scans:          newScans(registry),
		counted:        metrics.NewGateway(registry),
		unrouted:       registry.Counter("stela_http_unrouted_requests_total", "HTTP requests with an unknown path or method."),
		throttled:      registry.Counter("stela_http_throttled_requests_total", "HTTP requests rejected because their client had exceeded a quota."),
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
	s.addRoutes()
	s.addRegistryRoutes()
	if config.Extend != nil {
		config.Extend(s.http, s.counted)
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
