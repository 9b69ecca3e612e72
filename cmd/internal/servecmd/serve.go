package servecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/tempdir"
	"github.com/stela-db/stela/internal/schemas/evolution"
	"github.com/stela-db/stela/internal/schemas/formats"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/timerslack"
	"github.com/stela-db/stela/server"
)

// serve holds the flags of one node.
type serve struct {
	*cli.Globals
	dev         bool
	withParent  bool
	inContainer bool
	node        int32
	data        string
	kafka       []string
	http        string
	hosts       []string
	console     string
	raft        string
	peers       []string
	join        []string
	backup      server.Backup
	tier        server.Tier
	tls         string
	clientCerts string
	auth        string
	secure      bool
	insecure    bool
	dataShards  int
	spread      bool
	autoCreate  bool
	settings    []string
	segment     cli.ByteCount
	tail        cli.ByteCount
	readCache   cli.ByteCount
	recentCache cli.ByteCount
	indexCache  cli.ByteCount
	scrubRate   cli.ByteCount
	catchUp     cli.ByteCount
	directIO    bool
	heartbeat   time.Duration
	diskHang    time.Duration
	retainEvery time.Duration
	holdLevel   uint32
	podDomain   string
	podCA       string
	podRack     string
	diagnostics diagnostics
	registry    cli.RegistryFlags

	temporary *tempdir.Dir // the data directory if it must be deleted at the exit, or else nil
	onReady   func()       // ends the time limit of a development node's start
}

// diagnostics has the flags for logging and profiling.
type diagnostics struct {
	level, format string // of the log
	profiles      cli.ProfileFiles
}

// New returns the command 'stela serve'.
func New(g *cli.Globals) *cobra.Command {
	c := &serve{Globals: g, segment: 64 << 20, scrubRate: 8 << 20, catchUp: 4 << 30}
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run one node",
		Long: `Run one node in the foreground until SIGTERM or Ctrl-C. Without flags, this
starts a single node that creates topics on first use. For a cluster, start
every node with the same --peers and its own --node. A node with an empty
directory and a new number joins a running cluster with --join. A single node
lets others join if it runs with --raft.

--dev starts a throwaway node for development and tests. Unless --data names a
directory, it uses a small temporary one and deletes it at its exit. Once it is
ready, it prints its addresses as one line of JSON. Port 0 picks a free port.

A Kafka listener is [name://]host:port[,advertised-host:port]: the address to
listen on and, if clients need a different one, the address to advertise.

A node on loopback needs no setup. A node that other machines can reach requires
TLS and authentication: --secure sets up both for a single node, and 'stela
cert' creates the certificates for a cluster. --insecure gives every client full
access instead.

A small memory limit, from GOMEMLIMIT or a cgroup, lowers the default cache sizes.
Without it, memory is bounded by the sizes below plus the requests in flight.`,
		Example: `  stela serve
  stela serve --dev --kafka 127.0.0.1:0 --http 127.0.0.1:0
  stela serve --tier s3://history/stela
  stela serve --secure --kafka 0.0.0.0:9092,broker1.example.com:9092
  stela serve --certs certs --auth required --node 1 --kafka 10.0.0.1:9092 \
    --peers 1=10.0.0.1:33145,2=10.0.0.2:33145,3=10.0.0.3:33145
  stela serve --certs certs --auth required --node 4 --kafka 10.0.0.4:9092 \
    --join 10.0.0.1:33145 --backup s3://backups/stela
  STELA_DATA=/srv/stela stela serve --config /etc/stela.yaml`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if c.tier.Grace < 0 {
				return fmt.Errorf("--tier-grace %s is negative; give a time such as 36h or 7d", c.tier.Grace)
			}
			if c.tier.Grace == 0 && command.SourceOf(cmd.Flag("tier-grace")) != command.Unset {
				c.tier.Grace = -1 // See zeroDisables.
			}
			if c.dev {
				return c.runDev(cmd)
			}
			if c.withParent {
				return command.Usagef("--exit-with-parent is only for a development node; add --dev")
			}
			if c.isPod() {
				return c.runPod(cmd)
			}
			if err := c.checkContainer(cmd); err != nil {
				return err
			}
			if err := c.applySecure(cmd); err != nil {
				return err
			}
			return systemdOf(c.Terminal).exit(cmd.Context(), markFinal(c.run(cmd.Context())))
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&c.dev, "dev", false, "run a throwaway node for development and tests, which deletes its data at its exit unless --data is given")
	flags.BoolVar(&c.withParent, "exit-with-parent", false, "with --dev, stop when the process that started the node has exited, such as a test runner that was killed")
	flags.BoolVar(&c.inContainer, "in-container", false, "require addresses that published ports can reach, and respond to 'stela ready'; the container image sets it")
	flags.Int32Var(&c.node, "node", server.DefaultNode, "this node's number, starting at 1")
	flags.StringVar(&c.data, "data", server.DefaultData, "the data `directory`")
	flags.StringArrayVar(&c.kafka, "kafka", []string{server.DefaultKafkaAddress}, "a `listener` for Kafka clients; may be repeated")
	flags.StringVar(&c.http, "http", server.DefaultHTTPAddress, "the `address` for the console, the HTTP API, health and metrics")
	flags.StringVar(&c.console, "console", string(server.ConsoleOn), "the web console at /console: on, read-only or off")
	flags.StringSliceVar(&c.hosts, "allowed-hosts", nil, "further host `names` that HTTP requests may have in Host and Origin, such as a proxy's")
	flags.StringVar(&c.raft, "raft", "", "the `address` to listen on for other nodes (default this node's address in --peers, or with --join the host of --kafka and port "+server.DefaultClusterPort+")")
	flags.StringSliceVar(&c.join, "join", nil, "the --raft `addresses` of nodes whose running cluster this node joins")
	flags.StringVar(&c.backup.Location, "backup", "", "back up continuously to this `location`, a directory or s3://BUCKET/PREFIX; give all nodes the same one")
	flags.StringVar(&c.tier.Location, "tier", "", "keep the old records of topics with remote.storage.enable at this `location`, a shared directory or s3://BUCKET/PREFIX; give all nodes the same one")
	flags.DurationVar(&c.tier.Grace, "tier-grace", 0, "how long the tier keeps the objects of deleted records, for a rollback of the disks; 0 for no delay (default 1d)")
	flags.DurationVar(&c.backup.Retention, "backup-retention", 0, "how far back the continuous backup can restore, such as 36h or 30d (default 7d)")
	flags.StringArrayVar(&c.peers, "peers", nil, "all nodes as `1=host:port,2=host:port,...`, including this one; omit for a single node")
	flags.Uint32Var(&c.holdLevel, "hold-feature-level", 0, "keep the cluster's feature level from rising above this `level`, so that a finished upgrade can be undone")
	flags.StringVar(&c.podDomain, "pod-domain", "", "run as a pod of the Helm chart, whose headless service has this `domain`; replaces --node, --peers, --join and --raft")
	flags.StringVar(&c.podRack, "pod-rack", "", "take a pod's broker.rack from a label of a Kubernetes node, given as `node:label`")
	flags.StringVar(&c.podCA, "pod-ca", "", "the `directory` with ca.pem and ca.key from which a pod issues its certificates into --certs")
	flags.StringVar(&c.tls, "tls", "", "whether connections use TLS: off, optional (TLS and plaintext on the same ports) or required (default required with --certs, else off)")
	flags.StringVar(&c.clientCerts, "client-certs", "", "whether clients must present a certificate: none, requested or required (default requested with --certs and --auth, else none)")
	flags.StringVar(&c.auth, "auth", string(server.AuthOff), "whether clients must log in: off, optional (anonymous clients keep full access) or required")
	flags.BoolVar(&c.secure, "secure", false, "require TLS and authentication; a single node without --certs creates certificates in its data directory")
	flags.BoolVar(&c.insecure, "insecure", false, "let other machines connect without TLS or authentication")
	flags.BoolVar(&c.spread, "spread-leaders", false, "spread the shards' leaders over all nodes, instead of keeping them together until their node is busy")
	flags.IntVar(&c.dataShards, "data-shards", 0, "number of data shards (Raft groups for partitions) in a new cluster (default one per machine in --peers)")
	flags.BoolVar(&c.autoCreate, "auto-create", true, "create a topic when a client first uses it")
	flags.StringArrayVarP(&c.settings, "broker-config", "c", nil, "a broker config `name=value`, such as num.partitions=6; may be repeated")
	flags.Var(&c.segment, "segment-bytes", "size of a log segment file")
	flags.Var(&c.tail, "tail-bytes", "memory for the newest part of the log, from which followers and consumers are served (default 32MiB, or an eighth of the memory limit if that is less)")
	flags.Var(&c.readCache, "read-cache-bytes", "memory for reading ahead of consumers that are behind, besides the page cache; -1 disables the cache (default 128MiB, or an eighth of the memory limit if that is less)")
	flags.Var(&c.recentCache, "recent-cache-bytes", "the most free memory to use for records that were written in the last five minutes; -1 for none (default a third of the free memory, or none with --tail-bytes, --read-cache-bytes or --direct-io=false)")
	flags.BoolVar(&c.directIO, "direct-io", true, "bypass the page cache when writing the log, if the file system supports it")
	flags.Var(&c.indexCache, "index-cache-bytes", "memory for the index's block cache (default 128MiB, or 1/16 of a memory limit)")
	flags.Var(&c.scrubRate, "scrub-rate", "how much of the log to check per second for damage, which is then repaired from other nodes; -1 disables the check")
	flags.Var(&c.catchUp, "catch-up-bytes", "how much expired data to keep for a node that is catching up; -1 for none")
	flags.DurationVar(&c.heartbeat, "heartbeat", 0, "heartbeat and election timeout (default 500ms, 50ms for a single node without --raft)")
	flags.DurationVar(&c.diskHang, "disk-hang", server.DefaultDiskHang, "exit if a write or sync takes longer than this")
	flags.DurationVar(&c.retainEvery, "retention-check", time.Minute, "how often to check for expired data")
	flags.StringVar(&c.diagnostics.level, "log-level", "info", "debug, info, warn or error")
	flags.StringVar(&c.diagnostics.format, "log-format", "text", "text or json")
	flags.StringVar(&c.diagnostics.profiles.Block, "block-profile", "", "write a goroutine blocking profile to this `file` when the node exits")
	flags.StringVar(&c.diagnostics.profiles.CPU, "cpu-profile", "", "write a CPU profile of the whole run to this `file`, for 'go tool pprof'")
	c.registry.Add(flags)
	groupServeFlags(cmd)
	return cmd
}

// zeroDisables converts 0 to -1: on the command line 0 means none, but in the server's configuration it means the default.
func zeroDisables(size cli.ByteCount) int64 {
	if size == 0 {
		return -1
	}
	return int64(size)
}

// recentBytes returns the size of the recent cache. By default there is none if the operator has
// sized the log's memory, or if the page cache holds the log anyway.
func (c *serve) recentBytes() int64 {
	if c.recentCache == 0 && c.tail == 0 && c.readCache == 0 && c.directIO {
		return server.FreeMemory
	}
	return int64(c.recentCache)
}

// config returns the server's configuration.
func (c *serve) config() (server.Config, error) {
	if c.node == 0 { // The server would take that for the default.
		return server.Config{}, wrongSetting("node", errors.New("a node's number is 1 or more, and a directory that has run with 0 belongs to node 1"))
	}
	logger, err := command.NewLogger(c.Err, c.diagnostics.level, c.diagnostics.format)
	if err != nil {
		return server.Config{}, err
	}
	config := server.Config{
		Node: c.node, Data: c.data, HTTP: c.http, Cluster: c.raft, Certs: c.Certs, TLS: server.TLS(c.tls), ClientCerts: server.ClientCerts(c.clientCerts), Auth: server.Auth(c.auth),
		Insecure: c.insecure, Dev: c.dev,
		SpreadLeaders: c.spread, HoldFeatureLevel: c.holdLevel,
		Join: c.join, Backup: c.backup, Tier: c.tier, DataShards: c.dataShards, NoAutoCreate: !c.autoCreate, AllowedHosts: c.hosts, Console: server.Console(c.console),
		SegmentBytes: int64(c.segment), TailBytes: int64(c.tail), ReadBytes: int64(c.readCache), IndexBytes: int64(c.indexCache), CatchUpBytes: zeroDisables(c.catchUp),
		ScrubBytes: zeroDisables(c.scrubRate), DirectIO: c.directIO, RecentBytes: c.recentBytes(),
		Timing: server.Timing{Heartbeat: c.heartbeat, DiskHang: c.diskHang, Retention: c.retainEvery},
		Logger: logger, Version: cli.CurrentVersion().Version,
		BrokerConfigs: map[string]string{}, ParseSchema: evolution.Parse, CompileSchema: formats.Compile,
	}
	for _, text := range c.kafka {
		l, err := parseListener(text)
		if err != nil {
			return config, wrongSetting("kafka", err)
		}
		config.Kafka = append(config.Kafka, server.Listener(l))
	}
	if config.Peers, err = ParsePeers(c.peers); err != nil {
		return config, wrongSetting("peers", err)
	}
	if config.SchemaRegistry, err = c.registry.Config(c.Getenv); err != nil {
		return config, err
	}
	for _, text := range c.settings {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return config, cli.NotAssignment(text)
		}
		if known := server.BrokerConfigNames(); !slices.Contains(known, name) {
			return config, command.WithHint(fmt.Errorf("--broker-config: unknown name %q", name), "did you mean %q?", command.Nearest(name, known))
		}
		// The last value wins, as with Kafka's --override, so that a wrapper script can set defaults.
		if earlier, ok := config.BrokerConfigs[name]; ok && earlier != value {
			logger.Warn("a broker config is given twice, and only the last value counts", "config", name)
		}
		config.BrokerConfigs[name] = value
	}
	if c.dev {
		setDevDefaults(&config)
	}
	if err := config.Validate(); err != nil {
		return config, wrongSetting("", err)
	}
	return config, nil
}

// wrongSetting returns an error for a flag whose value may come from the command line, the environment or the file.
func wrongSetting(flag string, err error) error {
	if flag != "" {
		err = fmt.Errorf("--%s: %w", flag, err)
	}
	return command.WithHint(err, "see 'stela serve --help'")
}

func (c *serve) run(ctx context.Context) error {
	for {
		if err := c.runOnce(ctx); !errors.Is(err, server.ErrRejoin) {
			return err
		}
	}
}

func (c *serve) runOnce(ctx context.Context) error {
	hangups, stopCatching := catchHangups()
	defer stopCatching()
	config, err := c.config()
	if err != nil {
		return err
	}
	if err := checkNotLocalCluster(config.Data); err != nil {
		return err
	}
	if err := checkExposure(config); err != nil {
		return err
	}
	if err := checkTokenScope(config); err != nil {
		return err
	}
	if c.temporary == nil {
		if err := tempdir.Keep(config.Data, devPrefix); err != nil {
			return ExplainServe(err)
		}
	}
	if c.secure {
		if err := createCertificates(config); err != nil {
			return err
		}
	}
	stop, err := c.diagnostics.profiles.Start()
	if err != nil {
		return err
	}
	defer stop()
	logger := config.Logger
	config.Fatal = func(err error) {
		if !errors.Is(err, server.ErrRejoin) {
			cli.ExitAfterReport(c.Err, markFinal(err), c.exit) // no shutdown, since the disk may hang
		}
	}
	timerslack.Raise()
	node, err := newNode(ctx, config)
	if err != nil {
		return ExplainServe(err)
	}
	if node == nil {
		return nil
	}
	if !c.dev {
		go reloadOn(hangups, node, logger) // ends with stopCatching
	}
	if c.inContainer {
		defer serveReadiness(readinessSocket, node.Ready, logger)()
	}
	addresses := node.Addresses()
	logger.Info("node is up", "node", config.Node, "data", config.Data, "kafka", addresses.Kafka, "http", addresses.HTTP,
		"version", config.Version)
	if url := node.ConsoleURL(); url != "" {
		logger.Info("console is up", "url", url)
	}
	if c.dev {
		if err := c.announceDev(ctx, node, config); err != nil {
			return errors.Join(err, node.Close())
		}
	} else if c.secure {
		printFirstCommands(c.Out, config.Certs, firstAddress(addresses.Kafka))
	}
	err = systemdOf(c.Terminal).run(ctx, node, logger)
	if errors.Is(err, server.ErrRemoved) { // Success keeps a supervisor from starting it again.
		logger.Warn("this node was removed from its cluster: delete its data, or let it join with a new --node and an empty directory", "node", config.Node)
		return nil
	}
	if err == nil {
		logger.Info("node has stopped", "node", config.Node)
	}
	return err
}

// markFinal gives a node that must stay down the exit status for which the packaged unit does not restart it.
func markFinal(err error) error {
	if server.MustStayDown(err) {
		return command.Final(err)
	}
	return err
}

// voteNeededRetryInterval is the time between attempts to start a node whose log is damaged and whose vote the others need.
const voteNeededRetryInterval = 5 * time.Second

// newNode starts a node. While the node cannot rejoin because the others need its vote, it tries again. It returns nil if
// ctx ends before the node has started.
func newNode(ctx context.Context, config server.Config) (*server.Server, error) {
	for {
		node, err := server.New(config)
		needed, waits := errors.AsType[*server.VoteNeededError](err)
		if !waits {
			return node, err
		}
		config.Logger.Error("log is damaged, and the node cannot join again because the others have no majority without it: waiting",
			"waiting_for", needed.WaitingFor, "damage", needed.Cause,
			"otherwise", "restore the file from a backup; if the other disks are also gone for good, 'stela recover' forms the cluster again from one node")
		if sleep.For(ctx, voteNeededRetryInterval) != nil {
			return nil, nil //nolint:nilnil,nilerr // stopped before the node has started
		}
	}
}

// ExplainServe adds the next step when a node does not start.
func ExplainServe(err error) error {
	_, isLost := errors.AsType[*server.LostError](err)
	switch {
	case command.HasHint(err):
		return err
	case isLost:
		return command.WithHint(err, "restore what is missing, or run 'stela recover' to see what is lost and to accept the loss")
	case errors.Is(err, server.ErrRecovering):
		return command.WithHint(err, "run 'stela recover --accept-loss' again")
	case errors.Is(err, io.ErrUnexpectedEOF):
		return command.WithHint(err, "inspect the files with 'stela dump'; nothing was changed")
	case strings.Contains(err.Error(), "is in use by another process") && !errors.Is(err, os.ErrPermission):
		return command.WithHint(err, "stop the other process or choose another --data")
	}
	return err
}
