package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/api/admin"
	"github.com/stela-db/stela/server/internal/api/collectors"
	"github.com/stela-db/stela/server/internal/api/httpapi"
	"github.com/stela-db/stela/server/internal/api/kafka"
	"github.com/stela-db/stela/server/internal/api/registry"
	"github.com/stela-db/stela/server/internal/cluster/membership"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// segmentReserve is the part of a segment that the largest batch leaves free: for headers, and for the commands beside it.
const segmentReserve = 1 << 20

// Server is one node.
type Server struct {
	config Config
	logger *slog.Logger

	registry     *metrics.Registry
	pool         *frame.Pool
	ballast      *log.Ballast // room for what must be written on a full disk
	log          *log.Log
	index        *index.Index
	replication  *replication.Node
	broker       *broker.Broker
	admin        *admin.Admin
	membership   *membership.Service
	backupSource *backup.Source
	archiver     *backup.Archiver // nil without a continuous backup
	queues       *queue.Service
	kafka        *kafka.Server
	http         *httpapi.Server
	addresses    Addresses

	certificates *certs.Certificates // nil without TLS

	clientNetwork, nodeNetwork network.Network // config.Network, with TLS if the configuration asks for it

	closers           []closer // in the order of opening
	once              sync.Once
	failing           sync.Once
	fatalCalled       atomic.Bool // fatal was called
	replicationClosed chan error  // the result, when replication is closed before the broker
	failed            chan error  // the first thing that ends the node
	serving           sync.WaitGroup
}

type closer struct {
	what  string
	close func() error
}

// Addresses are where a running node listens.
type Addresses struct {
	Kafka map[string]string // by listener name, as clients are told
	HTTP  string
}

// New opens the node's directory and listeners and starts it. It does not wait for the cluster: until there is a leader, clients
// get an error that says so. After an error, nothing stays open.
func New(config Config) (*Server, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	if err := config.checkSafety(); err != nil {
		return nil, err
	}
	s, err := start(config)
	if errors.Is(err, replication.ErrRejoin) {
		return start(config)
	}
	return s, err
}

// start makes one attempt of New.
func start(config Config) (*Server, error) {
	s := &Server{config: config.withDefaults(), failed: make(chan error, 1)}
	s.logger = s.config.Logger
	s.warnAboutBrokerConfigs(config.BrokerConfigs)
	s.registry = metrics.NewRegistry()
	s.pool = frame.NewPool(pooledBufferBytes())
	if config.Storage == nil { // a process of its own, not one of many nodes of a test
		s.pool = frame.NewMappedPool(pooledBufferBytes())
		private.CheckDataDirectory(s.config.Data, s.logger)
	}
	if err := s.open(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if config.Storage == nil {
		if total, _ := s.log.DiskSize(); total < 0 {
			s.logger.Warn("file system reports no size: the node cannot keep it from filling up; use a local disk in production", "directory", s.config.Data)
		}
	}
	return s, nil
}

// ErrRemoved is returned by Run after the node was removed from its cluster. It is not passed to Config.Fatal.
var ErrRemoved = replication.ErrRemoved

// ErrRejoin is passed to Config.Fatal and returned by Run when the node has to copy its data anew. The next New does that.
var ErrRejoin = replication.ErrRejoin

// fatal is called by every part that cannot continue. The first error counts.
func (s *Server) fatal(err error) {
	if errors.Is(err, ErrRemoved) { // The node can shut down in an orderly way.
		s.failing.Do(func() { s.failed <- err })
		return
	}
	s.failing.Do(func() {
		s.fatalCalled.Store(true)
		s.failed <- err
		if s.config.Fatal != nil {
			s.config.Fatal(err)
		}
	})
}

func (s *Server) addCloser(what string, c func() error) {
	s.closers = append(s.closers, closer{what, c})
}

func (s *Server) open() error {
	fs := s.config.Storage
	if err := fsync.MkdirAll(fs, s.config.Data, private.DirMode); err != nil {
		return err
	}
	// A supervisor that keeps starting a fenced node must not lock out the commands that deal with it.
	if err := s.config.checkMayStart(); err != nil {
		return err
	}
	lock, err := lockData(fs, s.config.Data)
	if err != nil {
		return err
	}
	s.addCloser("data directory", lock.Close)
	if err := s.config.checkMayStart(); err != nil { // Another process may have come first.
		return err
	}
	if err := s.secure(); err != nil {
		return err
	}
	bound, err := s.listenKafka()
	if err != nil {
		return err
	}
	web, err := s.clientNetwork.Listen(s.config.HTTP)
	if err != nil {
		return fmt.Errorf("http: %w", err)
	}
	s.addCloser("http listener", closeListener(web))
	if err := s.openStorage(); err != nil {
		return err
	}
	if err := s.openBroker(bound, web.Addr()); err != nil {
		return err
	}
	return s.openListeners(bound, web)
}

func (s *Server) listenKafka() ([]kafka.BoundListener, error) {
	listeners := make([]kafka.Listener, len(s.config.Kafka))
	for i, l := range s.config.Kafka {
		listeners[i] = kafka.Listener{Name: l.Name, Bind: l.Bind, Advertised: l.Advertised}
	}
	bound, err := kafka.Listen(s.clientNetwork, listeners)
	if err != nil {
		return nil, err
	}
	s.addresses.Kafka = map[string]string{}
	for i := range bound {
		s.addCloser("kafka listener", closeListener(bound[i].Listener))
		advertised := bound[i].Advertised
		host := advertised.Host
		if host == "" {
			host, _, _ = net.SplitHostPort(bound[i].Addr().String())
		}
		s.addresses.Kafka[advertised.Name] = net.JoinHostPort(host, strconv.Itoa(int(advertised.Port)))
	}
	return bound, nil
}

func (s *Server) openStorage() error {
	c := &s.config
	fs := c.Storage
	if err := replication.CheckNotRestoring(fs, c.Data); err != nil {
		return err
	}
	identity, err := replication.OpenIdentity(fs, c.Data, c.Node)
	if err != nil {
		return err
	}
	known, err := replication.ReadRegistry(fs, c.Data)
	if err != nil {
		return err
	}
	if err := s.confirmTakeOver(known.Superseded); err != nil {
		return err
	}
	peers := known.Addresses(c.peers()) // those that have a copy of the data
	maps.DeleteFunc(peers, func(node int32, _ string) bool { return node != c.Node && known.State(node) == members.Joining })
	if c.Dev {
		s.ballast = log.EmptyBallast(fs, c.Data, s.logger)
	} else {
		s.ballast = log.OpenBallast(fs, fs.PathJoin(c.Data, "ballast"), s.logger)
	}
	stored := log.Config{
		FS: fs, Dir: fs.PathJoin(c.Data, "log"), Incarnation: identity.Incarnation, SegmentBytes: c.SegmentBytes,
		TailBytes: c.TailBytes, ReadBytes: c.ReadBytes, SpareLimit: c.spareLimit(), Direct: c.DirectIO,
		Pool: s.pool, Logger: s.logger, Fatal: s.fatal, HangTimeout: c.Timing.DiskHang, Ballast: s.ballast, NoReserve: c.Dev,
	}
	s.log, err = log.Open(stored)
	if foreign, ok := errors.AsType[*log.ForeignError](err); ok && len(peers) > 1 {
		if err := replication.SetAsideEarlier(fs, c.Data, s.logger, foreign); err != nil {
			return err
		}
		s.log, err = log.Open(stored)
	}
	if log.IsDamage(err) && len(peers) > 1 {
		return replication.RejoinAfterDamage(&replication.Config{
			Peers: peers, Listen: c.ClusterAddress(), Network: s.nodeNetwork, FS: fs, Dir: c.Data, Pool: s.pool, Logger: s.logger, HeartbeatTimeout: c.Timing.Heartbeat,
		}, err)
	}
	if err != nil {
		return err
	}
	s.addCloser("log", s.log.Close)
	s.index, err = index.Open(index.Config{
		FS: s.ballast.FS(true), Dir: fs.PathJoin(c.Data, "index"), CacheBytes: c.IndexBytes, MemtableBytes: c.MemtableBytes, Logger: s.logger, Fatal: s.fatal,
	})
	if err != nil {
		return err
	}
	s.addCloser("index", s.index.Close)
	s.replication, err = replication.New(replication.Config{
		Identity: *identity, Peers: c.peers(), Listen: c.ClusterAddress(), Join: c.Join, Level: meta.NewestLevel, Safeguards: c.safeguards(),
		Network: s.nodeNetwork, FS: s.ballast.FS(false), Dir: c.Data,
		Log: s.log, Pool: s.pool, Logger: s.logger, Fatal: s.fatal,
		HeartbeatTimeout: c.Timing.Heartbeat, DataShards: c.DataShards, Load: s.loadMeter(),
		SnapshotEntries: c.Timing.Raft.SnapshotEntries, TrailingEntries: c.Timing.Raft.TrailingEntries,
	})
	if err != nil {
		return err
	}
	s.addCloser("replication", func() error {
		if s.replicationClosed != nil {
			return <-s.replicationClosed
		}
		return s.replication.Close()
	})
	return nil
}

func (s *Server) openBroker(bound []kafka.BoundListener, web net.Addr) error {
	advertised := make([]meta.Listener, len(bound))
	for i := range bound {
		advertised[i] = bound[i].Advertised
	}
	s.addresses.HTTP = advertisedHTTP(web, advertised)
	tiering, err := s.config.Tier.settings()
	if err != nil {
		return err
	}
	tiering.DataDir = s.config.realDataDir()
	s.broker, err = broker.New(broker.Config{
		Node: s.config.Node, Replication: s.replication, Log: s.log, Index: s.index, Pool: s.pool,
		Limits: broker.Settings{
			AutoCreate:            s.config.autoCreateTopics(),
			MaxBatchBytes:         int(s.config.SegmentBytes) - segmentReserve,
			RetentionInterval:     s.config.Timing.Retention,
			RelocationDistance:    s.config.RelocationDistance,
			ProducerExpiry:        s.config.brokerMillis(meta.KeyProducerExpirationMs),
			MaxTransactionTimeout: s.config.brokerMillis(meta.KeyTransactionMaxTimeoutMs),
			TransactionalIDExpiry: s.config.brokerMillis(meta.KeyTransactionalIDExpiryMs),
			MaxCatchUpBytes:       s.config.CatchUpBytes,
			ScrubBytesPerSecond:   s.config.ScrubBytes,
			HeldLevel:             s.config.HoldFeatureLevel,
			BrokerConfigs:         s.metaConfigs(bound),
			Tier:                  tiering,
		},
		Listeners: advertised, HTTPAddress: s.addresses.HTTP, Logger: s.logger, Fatal: s.fatal, Clock: s.config.Clock,
	})
	if err != nil {
		return err
	}
	s.addCloser("broker", s.broker.Close)
	if tiering.Store != nil { // Tiered records replace a disk's contents again and again, also while its node is down.
		s.replication.StartOverWhenBlocked()
	}
	s.membership = membership.New(membership.Config{
		Node: s.config.Node, Address: s.config.peers()[s.config.Node], MaxShards: maxDataShards,
		Replication: s.replication, Metadata: s.broker.Metadata(), Logger: s.logger,
	})
	s.addCloser("membership", s.membership.Close)
	s.queues = queue.New(queue.Config{Broker: s.broker, Transport: s.replication, Logger: s.logger, Metrics: s.registry})
	s.addCloser("queues", s.queues.Close)
	s.admin = admin.New(admin.Config{
		Broker: s.broker, Transport: s.replication, Metrics: s.registry, Version: s.config.Version,
		Setup: s.replication.Discovery(), Heartbeat: s.replication.HeartbeatTimeout(),
		Unrepaired: func() int { return s.log.Stats().Unrepaired }, Nodes: s.membership.Status,
		Backup: func() (time.Duration, string, string) {
			stats := s.backupStats()
			return stats.Age, stats.Problem, stats.Doubt
		},
		BackupSettings: backup.AskSettings, TierLocation: blob.Canonical(s.config.Tier.Location), Certificate: s.firstToExpire,
		StuckQueues: s.queues.StuckQueues,
	})
	if err := s.openBackup(tiering.Store); err != nil {
		return err
	}
	if err := s.broker.Start(); err != nil {
		return err
	}
	if s.archiver != nil {
		s.archiver.Start()
		s.addCloser("backup", s.archiver.Close)
	}
	return nil
}

// advertisedHTTP returns the address under which others reach the HTTP front. A node that listens on all addresses is reached
// at the host that its Kafka clients use.
func advertisedHTTP(web net.Addr, listeners []meta.Listener) string {
	host, port, err := net.SplitHostPort(web.String())
	if err != nil {
		return web.String()
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() && len(listeners) > 0 && listeners[0].Host != "" {
		host = listeners[0].Host
	}
	return net.JoinHostPort(host, port)
}

func (s *Server) openListeners(bound []kafka.BoundListener, web net.Listener) error {
	var err error
	counted := metrics.NewKafka(s.registry)
	s.observe(counted)
	control, err := s.openAccess()
	if err != nil {
		return err
	}
	s.openAudit(control)
	s.queues.SetAccess(control)
	meters := access.NewMeters() // a user has one quota, whichever way its requests come
	limits := s.connectionLimits(network.FileLimit())
	s.kafka, err = kafka.NewServer(kafka.Config{
		Broker: s.broker, Queues: s.queues, Listeners: bound, Pool: s.pool, Logger: s.logger, Metrics: counted, Access: control, Meters: meters,
		Limits: kafka.Limits{
			Connections: s.config.brokerNumber(meta.KeyMaxConnections), PerAddress: s.config.brokerNumber(meta.KeyMaxConnectionsPerIP),
			FetchSessions: cmp.Or(s.config.brokerNumber(meta.KeyMaxFetchSessions), -1),
			ShareSessions: s.config.brokerNumber(meta.KeyMaxShareSessions),
			Idle:          s.config.idleTimeout(),
			Files:         limits.kafka, TotalRequestBytes: memoryDefault(256<<20, 4), TotalResponseBytes: memoryDefault(256<<20, 4),
		},
	})
	if err != nil {
		return err
	}
	s.addCloser("kafka front", s.kafka.Close)
	opened := network.Network{Listen: func(string) (net.Listener, error) { return web, nil }, Dial: s.config.Network.Dial}
	builtIn := registry.New(registry.Config{Log: registry.OnBroker(s.broker), Parse: s.config.ParseSchema, Logger: s.logger, Metrics: s.registry})
	source := s.config.SchemaRegistry
	if source == nil && s.config.CompileSchema != nil {
		source = builtIn.Decoding(s.config.CompileSchema, func() bool { return s.broker.View().HasSchemaRegistry() })
	}
	decoding := schemas.New(source, s.registry)
	s.addCloser("schema registry", func() error { decoding.Close(); return nil })
	s.http, err = httpapi.New(httpapi.Config{
		Broker: s.broker, Network: opened, Address: s.config.HTTP, Metrics: s.registry, Version: s.config.Version, Logger: s.logger,
		Access: control, Meters: meters, AllowedHosts: s.config.AllowedHosts, Admin: s.admin, Queues: s.queues,
		Membership: s.membership, Backup: s.backupSource, Archiver: s.archiver, Advertise: s.advertiser(), Extend: s.config.Console.mount(),
		MaxFiles: limits.http, MaxConnections: limits.requests, MaxSubscriptions: limits.subscribers,
		MaxBytesInFlight: httpBytesInFlight(),
		Schemas:          decoding, Registry: builtIn, RequestTimeout: s.replication.Stretch(httpapi.DefaultRequestTimeout),
	})
	if err != nil {
		return err
	}
	collectors.Register(s.registry, s.broker, s.admin, s.queues, s.config.Version)
	s.addCloser("http front", s.http.Close)
	s.addCloser("access control", control.Close)
	s.addCloser("last backup point", s.finishBackup)
	s.serve("kafka front", s.kafka.Serve)
	s.serve("http front", s.http.Serve)
	return nil
}

// serve runs a front until it is closed. An error of it ends the node.
func (s *Server) serve(what string, run func() error) {
	// Ends when Close closes the front.
	s.serving.Go(func() {
		if err := run(); err != nil {
			s.fatal(fmt.Errorf("%s: %w", what, err))
		}
	})
}

// closeListener closes a listener that a front may have closed already.
func closeListener(listener io.Closer) func() error {
	return func() error {
		if err := listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			return err
		}
		return nil
	}
}

// Addresses returns where the node listens.
func (s *Server) Addresses() Addresses { return s.addresses }

// Ready returns nil when the node has joined, has caught up and can serve, else the reason.
func (s *Server) Ready() error { return cmp.Or(s.broker.Ready(), s.checkDevLevel()) }

// Run waits until ctx ends or the node cannot go on, and closes it. It returns nil in the first case.
func (s *Server) Run(ctx context.Context) error {
	var failure error
	select {
	case <-ctx.Done():
	case failure = <-s.failed:
	}
	return errors.Join(failure, s.Close())
}

// Close closes everything, fronts first. It may be called more than once.
func (s *Server) Close() error {
	var err error
	s.once.Do(func() {
		if s.fatalCalled.Load() && s.replication != nil {
			// After a failure of the disk Raft makes no progress, and the broker would wait for it for ever.
			s.replicationClosed = make(chan error, 1)
			go func() { s.replicationClosed <- s.replication.Close() }() // awaited by replication's closer
		}
		if s.ballast != nil {
			err = s.ballast.Close() // ends all waits for room on a full disk
		}
		if !s.fatalCalled.Load() && s.broker != nil {
			s.broker.ReleaseConsumers()
		}
		for _, c := range slices.Backward(s.closers) {
			if failed := c.close(); failed != nil {
				err = errors.Join(err, fmt.Errorf("close %s: %w", c.what, failed))
			}
		}
		s.serving.Wait()
	})
	return err
}
