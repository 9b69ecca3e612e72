package httpapi

import (
	"log/slog"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/api/admin"
	"github.com/stela-db/stela/server/internal/api/registry"
	"github.com/stela-db/stela/server/internal/cluster/membership"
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
	// Version is the build that /v1/cluster reports.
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
	Extend func(*httpserver.Server, *metrics.HTTP)

	// MaxBodyBytes bounds the body of a request. Default 4 MiB.
	MaxBodyBytes int
	// MaxResponseBytes bounds the response to a read, which may exceed it by one event. Default 4 MiB.
	MaxResponseBytes int
	// MaxBytesInFlight bounds the bodies of all requests together, and separately the responses to all reads,
	// so that slow readers do not block appends. A larger response is built alone.
	// Decoded bodies get three times as much. Default 64 MiB.
	MaxBytesInFlight int
	// MaxConnections bounds the connections for requests, MaxConnectionsPerIP those from one address.
	// Default DefaultConnections, and fifteen sixteenths of the first.
	MaxConnections      int
	MaxConnectionsPerIP int
	// MaxSubscriptions and MaxSubscriptionsPerIP are the same limits for the connections of
	// subscribers, which do not count towards the others. Default DefaultSubscriptions.
	MaxSubscriptions      int
	MaxSubscriptionsPerIP int
	// MaxFiles bounds both kinds together. Default: no limit.
	MaxFiles int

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
	DefaultConnections   = 16_000
	DefaultSubscriptions = 12_800
)

// perAddress returns the part of a limit that one address gets. That is most of it, because all clients may be
// behind one proxy. The rest lets others in while one machine misbehaves.
func perAddress(limit int) int { return limit - limit/16 }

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
	setDefault(&c.MaxConnectionsPerIP, perAddress(c.MaxConnections))
	setDefault(&c.MaxSubscriptions, DefaultSubscriptions)
	setDefault(&c.MaxSubscriptionsPerIP, perAddress(c.MaxSubscriptions))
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
