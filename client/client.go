package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.opentelemetry.io/otel/trace"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/spans"
)

// Defaults of Config.
const (
	DefaultBroker = "127.0.0.1:9092"
	DefaultHTTP   = "127.0.0.1:9644"
	DefaultID     = "stela-client"
)

// maxHTTPConnectionsPerNode bounds the HTTP connections to one node; further requests wait for a free one. A node
// accepts at most 256 from one address, which several clients may share.
const maxHTTPConnectionsPerNode = 64

// idleTimeout is how long an HTTP connection is kept that nobody uses.
const idleTimeout = 90 * time.Second

// metadataMinAge is how long metadata is cached at least.
const metadataMinAge = 250 * time.Millisecond

// Config says where the cluster is. The zero value is one node on this machine.
type Config struct {
	// Brokers are Kafka addresses, "host:port", of some nodes; the others are discovered. A
	// listener's name may precede an address, as in PLAINTEXT://host:port. The names SSL and SASL_SSL
	// require Security.TLS. Default: DefaultBroker.
	Brokers []string
	// HTTP are the nodes' HTTP addresses, "host:port". Any node serves every stream; if one does not respond, the next
	// one is tried. An address may also be a proxy's URL, such as https://example.com/stela. Without Security.TLS,
	// the system's authorities verify its certificate. Default: DefaultHTTP.
	HTTP []string
	// SameCluster makes HTTP calls fail with ErrOtherCluster unless the node is in the cluster of the
	// brokers, which must be reachable for the first call. It is implied when Brokers is set and HTTP
	// is not.
	SameCluster bool
	// ClientID is the name in the server's logs and metrics. Default: DefaultID.
	ClientID string
	// WithoutUnseen leaves ConflictError.Unseen empty and saves reading those events, for writers that read the stream
	// anyway or give up.
	WithoutUnseen bool
	// WholeStreams makes the node look for an append's ids among all events of their streams, so that it recognizes
	// a repeat of any age. Such appends use HTTP, and take longer as their streams grow.
	WholeStreams bool
	// CacheBytes bounds the events that Stream.Handle keeps for later commands. A negative value keeps none.
	// They take twice that much memory, because commands get a copy. Default: 32 MiB.
	CacheBytes int
	// Security is how to connect to a cluster that is not open to everybody.
	Security Security
	// Dial opens Kafka and HTTP connections. Default: TCP with a timeout of 5 s.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Logger gets errors that cannot be returned. By default nothing is logged, except that a worker
	// warns through slog.Default if its queue can lose jobs or ignores delays.
	Logger *slog.Logger
	// TracerProvider gets spans for appends, produced records, and a Consumer's polls and commits.
	// Records and events then carry their trace context. Package tracing makes a provider from the
	// OTEL_* variables. Default: no spans.
	TracerProvider trace.TracerProvider
}

// Validate reports the first setting that cannot work.
func (c Config) Validate() error {
	if err := c.checkListenerNames(); err != nil {
		return err
	}
	c.Brokers = plainAddresses(c.Brokers)
	for _, address := range c.Brokers {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return fmt.Errorf("broker %q is not host:port: %w", address, err)
		}
	}
	for _, address := range c.HTTP {
		if err := c.checkHTTPAddress(address); err != nil {
			return err
		}
	}
	return c.Security.validate(c.Brokers)
}

func (c Config) checkHTTPAddress(address string) error {
	if !network.IsURL(address) {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return fmt.Errorf("http address %q is not host:port: %w", address, err)
		}
		return nil
	}
	switch scheme, _, _, err := network.SplitURL(address); {
	case err != nil:
		return fmt.Errorf("invalid http address; %w", err)
	case scheme == "http" && c.Security.TLS != nil:
		return fmt.Errorf("http address %q would bypass the certificates; use https://", address)
	}
	return nil
}

// baseURL returns what precedes the API's paths at an address of Config.HTTP.
func (c *Client) baseURL(address string) string { return network.BaseURL(c.scheme, address) }

// checkListenerNames rejects an address that asks for TLS if the connection would be in plaintext. It also rejects
// one with a login, which later errors would quote.
func (c Config) checkListenerNames() error {
	if slices.ContainsFunc(slices.Concat(c.Brokers, c.HTTP), network.HasLogin) {
		return errors.New("an address has a login; give the user and the password separately")
	}
	for _, address := range c.Brokers {
		name, _, named := strings.Cut(strings.ToUpper(strings.TrimSpace(address)), "://")
		if named && (name == "SSL" || name == "SASL_SSL") && c.Security.TLS == nil {
			return fmt.Errorf("broker %q needs TLS: provide certificates, or leave out %s://", address, name)
		}
	}
	return nil
}

// plainAddresses removes what Kafka's clients allow around host:port.
func plainAddresses(brokers []string) []string {
	plain := make([]string, len(brokers))
	for i, address := range brokers {
		if _, rest, named := strings.Cut(address, "://"); named {
			address = rest
		}
		plain[i] = strings.TrimSuffix(strings.TrimSpace(address), "/")
	}
	return plain
}

func (c Config) withDefaults() Config {
	c.SameCluster = c.SameCluster || len(c.Brokers) > 0 && len(c.HTTP) == 0
	c.Brokers = plainAddresses(c.Brokers)
	if len(c.Brokers) == 0 {
		c.Brokers = []string{DefaultBroker}
	}
	if len(c.HTTP) == 0 {
		c.HTTP = []string{DefaultHTTP}
	}
	if c.ClientID == "" {
		c.ClientID = DefaultID
	}
	if c.Dial == nil {
		dialer := &network.Dialer{Timeout: 5 * time.Second}
		c.Dial = dialer.DialContext
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// A Client accesses one cluster. It connects when a call first needs it.
type Client struct {
	config        Config
	warnings      *slog.Logger // for what a program without a Logger must not miss
	tracer        spans.Tracer
	httpClient    *http.Client
	scheme        string         // of the nodes' URLs
	kafkaAppender *kafkaAppender // nil when only HTTP addresses were given
	httpNode      atomic.Uint32  // index into config.HTTP (modulo its length) of the node to use; advanced when a node fails

	clusterID atomic.Pointer[string] // as the brokers last reported it
	brokers   *brokerCheck
	histories histories
	streams   streamCache

	sharedReplays sharedReplays

	mu     sync.Mutex // guards admin, closed
	admin  *kgo.Client
	closed bool
}

// New returns a client. It checks the configuration and does not connect yet.
func New(config Config) (*Client, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	c := &Client{config: config.withDefaults(), warnings: cmp.Or(config.Logger, slog.Default()), tracer: spans.New(config.TracerProvider)}
	if (len(config.Brokers) > 0 || len(config.HTTP) == 0) && !config.WholeStreams {
		c.kafkaAppender = &kafkaAppender{client: c}
	}
	c.brokers = newBrokerCheck(config)
	c.httpClient, c.scheme = config.HTTPClient()
	return c, nil
}

// Close closes the client's connections. Producers, Consumers and Readers have connections of their own and must be
// closed separately.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	if c.admin != nil {
		c.admin.Close()
		c.admin = nil
	}
	if c.kafkaAppender != nil {
		c.kafkaAppender.close()
	}
	c.httpClient.CloseIdleConnections()
}

// kafka returns a franz-go client with the options that all clients here share.
func (c *Client) kafka(options ...kgo.Opt) (*kgo.Client, error) {
	all, err := c.config.KafkaOptions()
	if err != nil {
		return nil, fmt.Errorf("open kafka client: %w", err)
	}
	all = append(all,
		kgo.Dialer(c.brokers.dial),
		kgo.DisableClientMetrics(),
		// By default franz-go caches metadata, and errors in it, for 5 s: too long for a topic that was just created
		// and for a leader that has changed.
		kgo.MetadataMinAge(metadataMinAge),
		// A node that dies while it accepts a connection has not rejected the client.
		kgo.AlwaysRetryEOF(),
		kgo.WithLogger(kafkaLogger{c.config.Logger}),
	)
	all = append(all, options...)
	k, err := kgo.NewClient(all...)
	if err != nil {
		return nil, fmt.Errorf("open kafka client: %w", err)
	}
	return k, nil
}

func (c *Client) adminClient() (*kadm.Client, error) {
	k, err := c.sharedKafka()
	if err != nil {
		return nil, err
	}
	return kadm.NewClient(k), nil
}

// sharedKafka returns the Kafka client that all admin calls share.
func (c *Client) sharedKafka() (*kgo.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrClosed
	}
	if c.admin == nil {
		k, err := c.kafka()
		if err != nil {
			return nil, err
		}
		c.admin = k
	}
	return c.admin, nil
}

// Brokers returns the configured Kafka addresses.
func (c *Client) Brokers() []string { return slices.Clone(c.config.Brokers) }

// kafkaLogger logs franz-go's messages, those of level info as debug.
type kafkaLogger struct{ logger *slog.Logger }

// Level implements kgo.Logger.
func (l kafkaLogger) Level() kgo.LogLevel {
	if l.logger.Enabled(context.Background(), slog.LevelDebug) {
		return kgo.LogLevelInfo
	}
	return kgo.LogLevelWarn
}

// Log implements kgo.Logger.
func (l kafkaLogger) Log(level kgo.LogLevel, message string, keyvals ...any) {
	to := slog.LevelDebug
	if level <= kgo.LogLevelError {
		to = slog.LevelWarn
	}
	l.logger.Log(context.Background(), to, "kafka client", append([]any{"message", strings.TrimSpace(message)}, keyvals...)...)
}
