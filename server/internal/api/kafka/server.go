package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// Config is the configuration of a Server. Close closes the listeners and leaves the rest open.
type Config struct {
	Broker    *broker.Broker
	Queues    *queue.Service
	Listeners []BoundListener // from Listen
	Pool      *frame.Pool
	Limits    Limits
	Logger    *slog.Logger
	Metrics   *metrics.Kafka  // may be nil
	Access    *access.Control // nil: everybody may do everything

	// Quotas returns the present quotas, nil without any: requests then pay only for this call. The default is the cluster's.
	Quotas func() *access.Quotas
	// Meters count what clients have used of them. The default is new ones.
	Meters *access.Meters
}

// A Server accepts connections of Kafka clients and answers their requests.
type Server struct {
	created        time.Time
	config         Config
	limits         Limits
	logger         *slog.Logger
	metrics        *metrics.Kafka
	apis           []api
	requestMemory  *budget.Budget // for requests
	responseMemory *budget.Budget // for responses
	sessionMemory  *budget.Budget // for fetch sessions and share sessions
	shareSessions  shareSessions
	readBuffers    sync.Pool    // of *[largeBufferBytes]byte
	resultChunks   sync.Pool    // of *[partitionChunk]producedPartition
	fetchSessions  atomic.Int64 // how many there are
	clientLog      *rateLimitedLogger
	quotas         func() *access.Quotas
	meters         *access.Meters
	readvertised   atomic.Pointer[meta.Listener] // see Advertise; nil until then
	ctx            context.Context               // ends with Close; the parent of all connections' contexts
	stop           context.CancelFunc
	running        sync.WaitGroup // accept loops and connections

	mu      sync.Mutex // guards what follows
	open    map[*connection]struct{}
	clients map[string]int           // open connections by IP address, without loopback
	refused map[net.Conn]*time.Timer // see closeLater
	closed  bool
}

// NewServer returns a server; Serve accepts connections.
func NewServer(config Config) (*Server, error) {
	if len(config.Listeners) == 0 {
		return nil, errors.New("kafka server without a listener")
	}
	s := &Server{
		created: time.Now(),
		config:  config,
		limits:  config.Limits.withDefaults(),
		logger:  config.Logger,
		metrics: config.Metrics,
		open:    map[*connection]struct{}{},
		clients: map[string]int{},
		refused: map[net.Conn]*time.Timer{},
	}
	if s.logger == nil {
		s.logger = slog.New(slog.DiscardHandler)
	}
	if s.metrics == nil {
		s.metrics = metrics.NewKafka(nil)
	}
	s.apis = newAPIs(s.metrics)
	s.requestMemory = budget.New(s.limits.TotalRequestBytes)
	s.responseMemory = budget.New(s.limits.TotalResponseBytes)
	s.sessionMemory = budget.New(maxSessionMemory)
	s.shareSessions.byKey = map[shareSessionKey]*shareSession{}
	s.clientLog = &rateLimitedLogger{logger: s.logger}
	s.quotas, s.meters = config.Quotas, config.Meters
	if s.meters == nil {
		s.meters = access.NewMeters()
	}
	if s.quotas == nil {
		s.quotas = func() *access.Quotas { return config.Broker.View().Access().Quotas() }
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s, nil
}

// Serve accepts connections until Close, then returns nil. An error means that a listener broke.
func (s *Server) Serve() error {
	failures := make(chan error, len(s.config.Listeners))
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	for i := range s.config.Listeners {
		// Ends when Close closes the listener.
		s.running.Go(func() {
			failures <- s.accept(&s.config.Listeners[i])
		})
	}
	if s.config.Access != nil {
		s.running.Go(s.enforceRevocations) // Ends with Close.
	}
	s.mu.Unlock()
	var err error
	for range s.config.Listeners {
		err = errors.Join(err, <-failures)
	}
	return err
}

// accept accepts connections until the listener is closed.
func (s *Server) accept(listener *BoundListener) error {
	err := network.Accept(s.ctx.Done(), listener, func(conn net.Conn) { s.admit(listener, conn) }, func(err error, pause time.Duration) {
		s.clientLog.warn("kafka: accept failed", "listener", listener.Advertised.Name, "error", err, "pause", pause)
	})
	if err != nil {
		return fmt.Errorf("kafka listener %q: %w", listener.Advertised.Name, err)
	}
	return nil
}

// admit serves a connection, or closes it when the server or the client's address has too many.
func (s *Server) admit(listener *BoundListener, conn net.Conn) {
	if s.refuseConnection(conn) {
		return
	}
	client := clientAddress(conn)
	most, mostPerAddress := s.connectionLimits()
	s.mu.Lock()
	var limit int
	var name string
	switch {
	case len(s.open) >= most:
		limit, name = most, meta.KeyMaxConnections
	case len(s.open)+len(s.refused) >= s.limits.Files:
		limit, name = s.limits.Files, "ulimit -n"
	case client != "" && mostPerAddress > 0 && s.clients[client] >= mostPerAddress:
		limit, name = mostPerAddress, meta.KeyMaxConnectionsPerIP
	}
	if s.closed || limit > 0 {
		full := !s.closed
		s.mu.Unlock()
		if full {
			s.metrics.ConnectionsRefused.Add(1)
			s.clientLog.warn("kafka: too many connections, the newest was closed: close some or start the node with a higher limit",
				"config", name, "limit", limit, "of", cmp.Or(client, "all"), "remote", conn.RemoteAddr())
		}
		_ = conn.Close() // no request was read
		return
	}
	if client != "" {
		s.clients[client]++
	}
	c := newConnection(s, listener, conn)
	s.open[c] = struct{}{}
	s.running.Add(1)
	s.mu.Unlock()
	s.metrics.ConnectionsAccepted.Add(1)
	s.metrics.Connections.Add(1)
	// Ends when the connection is closed, at the latest by Close.
	go func() {
		defer s.running.Done()
		c.run()
		s.metrics.Connections.Add(-1)
		s.mu.Lock()
		delete(s.open, c)
		if s.clients[client]--; s.clients[client] <= 0 {
			delete(s.clients, client)
		}
		s.mu.Unlock()
	}()
}

// connectionLimits returns how many connections may be open, and how many from one IP address (0: no limit): those of Limits,
// unless they were altered since.
func (s *Server) connectionLimits() (all, perAddress int) {
	all, perAddress = s.limits.Connections, s.limits.PerAddress
	if s.config.Broker == nil {
		return all, perAddress
	}
	view := s.config.Broker.View()
	if altered, ok := view.AlteredNumber(meta.KeyMaxConnections); ok {
		all = int(altered)
	}
	if altered, ok := view.AlteredNumber(meta.KeyMaxConnectionsPerIP); ok {
		perAddress = int(altered)
	}
	return all, perAddress
}

// clientAddress returns the IP address by which a connection is counted, or "" for one from this machine.
func clientAddress(conn net.Conn) string {
	if ip := network.ClientIP(conn); ip.IsValid() && !ip.IsLoopback() {
		return ip.String()
	}
	return ""
}

// Close stops accepting, closes all connections and waits for their goroutines. Pending requests get no
// response.
func (s *Server) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	s.stop()
	s.closeRefused()
	open := make([]*connection, 0, len(s.open))
	for c := range s.open {
		open = append(open, c)
	}
	s.mu.Unlock()
	var err error
	for _, l := range s.config.Listeners {
		err = errors.Join(err, l.Close())
	}
	for _, c := range open {
		c.close()
	}
	s.running.Wait()
	return err
}
