package server

import (
	"cmp"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/log"
)

// Defaults of Config.
const (
	DefaultKafkaAddress = "127.0.0.1:9092"
	DefaultHTTPAddress  = "127.0.0.1:9644"
	DefaultData         = "stela-data"
	DefaultNode         = 1
)

// DefaultDiskHang is the default of Timing.DiskHang: far longer than a sync takes on a busy disk. Another node leads long
// before it has passed.
const DefaultDiskHang = 10 * time.Second

const (
	minSegmentBytes = 16 << 20
	maxSegmentBytes = 1 << 30
	maxDataShards   = 15
)

// MaxNodes is how many nodes a cluster may have.
const MaxNodes = members.MaxNodes

// A Listener is one address that Kafka clients connect to.
type Listener struct {
	Name       string // default "PLAINTEXT"; unique within a node
	Bind       string // host:port to listen on
	Advertised string // host:port under which clients reach it; default: Bind, with the real port when it was 0
}

// Config configures a node. The zero value is a single node on the operating system's disk and network, with the default
// addresses, that creates topics when clients first name them.
type Config struct {
	Node          int32            // 1 to 2^31-1; default 1
	Data          string           // directory; default DefaultData
	Kafka         []Listener       // default: one on DefaultKafkaAddress
	HTTP          string           // host:port; default DefaultHTTPAddress
	Cluster       string           // host:port to listen on for other nodes; with it, a single node lets others join
	Join          []string         // cluster addresses of nodes whose cluster this node joins
	Peers         map[int32]string // node to cluster address of every node, this one included; empty: a single node
	DataShards    int              // of a new cluster; default: one for each machine that Peers name
	SpreadLeaders bool             // over all nodes, even while one could lead all shards
	NoAutoCreate  bool             // clients must create topics before they use them

	// Dev makes a single node for development and tests. It reserves no disk space, and is ready only with all
	// features. Its advertised Kafka address can be changed over HTTP while it runs.
	Dev bool

	// Certs is a directory with certificates that 'stela cert' made, or any with the same names. With it, clients and other nodes
	// connect over TLS.
	Certs       string
	TLS         TLS         // default: TLSRequired with Certs, else TLSOff
	ClientCerts ClientCerts // default: ClientCertsRequested with TLS and Auth, else ClientCertsNone
	Auth        Auth        // default: AuthOff
	Insecure    bool        // other machines are meant to connect without TLS or a login; see Exposure

	// AllowedHosts are further host names under which HTTP clients reach the node, and whose web
	// pages may send requests. Without a required login, a loopback listener rejects other names.
	AllowedHosts []string
	// Console is what the web console at /console offers. Default: ConsoleOn.
	Console Console
	// SchemaRegistry, unless nil, is an external registry with which the console and searches decode records.
	SchemaRegistry *schemas.Config
	// ParseSchema lets the built-in schema registry accept schemas, and CompileSchema lets the node decode
	// records with them. The program stela sets both.
	ParseSchema   schemas.Parser
	CompileSchema schemas.Compiler

	// BrokerConfigs are settings under Kafka's names, such as num.partitions, message.max.bytes, log.retention.ms.
	BrokerConfigs map[string]string

	SegmentBytes int64 // of one log file; default 64 MiB
	TailBytes    int64 // of the newest part of the log, kept in memory; default 32 MiB, or 1/8 of Go's memory limit if that is less
	ReadBytes    int64 // of the read cache for consumers that are behind; default 128 MiB, or 1/8 of Go's memory limit; -1 for none
	ScrubBytes   int64 // of the log that are read each second to find and repair damage; default 8 MiB; -1 for none
	IndexBytes   int64 // of Pebble's block cache; default 128 MiB

	// RecentBytes is the most memory for what the node wrote as a leader in the last minutes.
	// On Linux the node stays within a share of the free memory too. Default and -1: none.
	// FreeMemory sets no limit besides that share.
	RecentBytes int64

	MemtableBytes int64 // of the index, before it is written to the disk; default 8 MiB
	// RelocationDistance is how many of the newest log files keep their live records although they are mostly dead, unless
	// space is short. The default is 8, for at most a minute.
	RelocationDistance int64
	// CatchUpBytes is how much of what retention and deletion would remove stays for a node that is catching up. Beyond that it
	// is removed, and the node continues with a newer snapshot. Default 4 GiB, -1 for nothing.
	CatchUpBytes int64
	// DirectIO has the log written, and read for consumers that are behind, past the system's page cache, where the file system
	// supports it.
	DirectIO bool

	Backup Backup
	Tier   Tier

	// HoldFeatureLevel keeps the cluster from raising its feature level above this one, so that all nodes
	// can return to the release of that level. Default: no limit.
	HoldFeatureLevel uint32

	Timing  Timing
	Storage log.FS          // default: the operating system's
	Network network.Network // default: TCP
	Logger  *slog.Logger    // default: none
	// System has the files under /proc and /sys from which the recent cache learns the free memory. Default: the operating system's.
	System fs.FS
	// Clock tells this node's time of day, which may be wrong in simulations. Default: time.Now.
	Clock func() time.Time
	// Fatal is called when the node cannot continue, and perhaps cannot even be closed, as with a disk that hangs. Default: Run
	// returns the error.
	Fatal func(error)
	// Version is the build that metrics and /v1/cluster report.
	Version string
}

// Raft says when shards take snapshots, which simulations change. Zero fields have defaults.
type Raft struct {
	SnapshotEntries uint64 // applied since the last snapshot, after which another is taken; default 16384
	TrailingEntries uint64 // that are kept for followers after a snapshot; default 8192
}

// Timing holds timeouts and intervals, which simulations and some operators change. Zero fields have defaults.
type Timing struct {
	Raft      Raft
	Heartbeat time.Duration // and election timeout; default 500 ms, 50 ms for a single node
	DiskHang  time.Duration // a write or sync that takes longer ends the node; default DefaultDiskHang
	Retention time.Duration // how often old data is looked for; default 1 min
}

// withDefaults fills in what is not set.
func (c Config) withDefaults() Config {
	if c.Node == 0 {
		c.Node = DefaultNode
	}
	if c.Data == "" {
		c.Data = DefaultData
	}
	if len(c.Kafka) == 0 {
		c.Kafka = []Listener{{Bind: DefaultKafkaAddress}}
	}
	c.Kafka = append([]Listener(nil), c.Kafka...)
	for i := range c.Kafka {
		if c.Kafka[i].Name == "" {
			c.Kafka[i].Name = "PLAINTEXT"
			if i > 0 {
				c.Kafka[i].Name += strconv.Itoa(i + 1)
			}
		}
	}
	if c.HTTP == "" {
		c.HTTP = DefaultHTTPAddress
	}
	if c.TLS == "" {
		c.TLS = TLSOff
		if c.Certs != "" {
			c.TLS = TLSRequired
		}
	}
	if c.Console == "" {
		c.Console = ConsoleOn
	}
	if c.Auth == "" {
		c.Auth = AuthOff
	}
	if c.ClientCerts == "" {
		c.ClientCerts = ClientCertsNone
		if c.Auth != AuthOff && c.TLS != TLSOff {
			c.ClientCerts = ClientCertsRequested
		}
	}
	if c.DataShards == 0 {
		c.DataShards = min(c.hostCount(), maxDataShards)
	}
	if c.SegmentBytes == 0 {
		c.SegmentBytes = 64 << 20
	}
	c.BrokerConfigs = c.limitedBrokerConfigs()
	if c.TailBytes == 0 {
		c.TailBytes = memoryDefault(32<<20, 8)
	}
	if c.ReadBytes == 0 {
		c.ReadBytes = memoryDefault(128<<20, 8)
	}
	if c.System == nil {
		c.System = os.DirFS("/")
	}
	if c.ScrubBytes == 0 {
		c.ScrubBytes = 8 << 20
	}
	if c.IndexBytes == 0 {
		c.IndexBytes = memoryDefault(128<<20, 16) // It fills on demand, and has to hold the Bloom filters.
	}
	if c.Timing.DiskHang == 0 {
		c.Timing.DiskHang = DefaultDiskHang
	}
	if c.Storage == nil {
		c.Storage = log.OSFS()
	}
	if c.Network.Listen == nil {
		c.Network = network.TCP()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Version == "" {
		c.Version = "unknown"
	}
	return c
}

// Validate returns what is wrong with the configuration, in one line that says how to correct it.
func (c Config) Validate() error {
	c = c.withDefaults()
	if c.Node < 1 {
		return fmt.Errorf("node %d: a node's number is 1 or more", c.Node)
	}
	if err := c.validateDev(); err != nil {
		return err
	}
	names := map[string]bool{}
	for _, listener := range c.Kafka {
		if err := checkAddress("kafka listener", listener.Bind); err != nil {
			return err
		}
		if listener.Advertised != "" {
			if err := checkAddress("advertised kafka listener", listener.Advertised); err != nil {
				return err
			}
		}
		if err := c.checkAdvertisedAddress(listener); err != nil {
			return err
		}
		if names[listener.Name] {
			return fmt.Errorf("two kafka listeners are named %s: give one another name, as in internal://host:port", listener.Name)
		}
		names[listener.Name] = true
	}
	if err := checkAddress("http", c.HTTP); err != nil {
		return err
	}
	if err := httpserver.CheckAllowedHosts(c.AllowedHosts); err != nil {
		return err
	}
	if err := cmp.Or(c.Console.validate(), c.validateHeldLevel()); err != nil {
		return err
	}
	if err := c.validatePeers(); err != nil {
		return err
	}
	if _, err := c.Backup.open(); err != nil {
		return err
	}
	if err := c.validateTier(); err != nil {
		return err
	}
	if err := c.validateTLS(); err != nil {
		return err
	}
	if err := c.validateAuth(); err != nil {
		return err
	}
	switch {
	case c.SegmentBytes < minSegmentBytes || c.SegmentBytes > maxSegmentBytes:
		return fmt.Errorf("segment bytes %d: between %d and %d", c.SegmentBytes, minSegmentBytes, maxSegmentBytes)
	case c.TailBytes < 1<<20:
		return fmt.Errorf("tail bytes %d: at least %d", c.TailBytes, 1<<20)
	case c.ReadBytes < 1<<20 && c.ReadBytes != -1:
		return fmt.Errorf("read cache bytes %d: at least %d, or -1 for none", c.ReadBytes, 1<<20)
	case c.RecentBytes < -1 || c.RecentBytes > 0 && c.RecentBytes < log.RecentChunkBytes:
		return fmt.Errorf("recent cache bytes %d: at least %d, or -1 for none", c.RecentBytes, log.RecentChunkBytes)
	case c.ScrubBytes < 1<<10 && c.ScrubBytes != -1:
		return fmt.Errorf("scrub rate %d bytes a second: at least %d, or -1 for none", c.ScrubBytes, 1<<10)
	case c.Timing.DiskHang < 0:
		return fmt.Errorf("disk hang %s: a positive time, or 0 for the default", c.Timing.DiskHang)
	case c.Timing.Heartbeat < 0:
		return fmt.Errorf("heartbeat %s: a positive time, or 0 for the default", c.Timing.Heartbeat)
	case c.RelocationDistance < 0:
		return fmt.Errorf("relocation distance %d: a positive number of log files, or 0 for the default", c.RelocationDistance)
	case c.Timing.Retention < 0:
		return fmt.Errorf("retention check %s: a positive time, or 0 for the default", c.Timing.Retention)
	case c.DataShards < 1 || c.DataShards > maxDataShards:
		return fmt.Errorf("data shards %d: between 1 and %d", c.DataShards, maxDataShards)
	}
	return c.validateBrokerConfigs()
}

// checkAdvertisedAddress refuses a listener without an address that clients can connect to. A single node may listen on all
// addresses and advertise none: its clients have reached it already. In a cluster they learn the other nodes' addresses.
func (c Config) checkAdvertisedAddress(l Listener) error {
	switch {
	case l.Advertised != "" && isWildcard(l.Advertised):
		return fmt.Errorf("kafka listener %s: clients cannot connect to %q: advertise a host that they can reach", l.Name, l.Advertised)
	case l.Advertised == "" && isWildcard(l.Bind) && c.ClusterAddress() != "":
		return fmt.Errorf("kafka listener %s binds to all addresses (%s) and has no advertised address: "+
			"advertise an address that they can reach, as in %s,HOST:PORT", l.Name, l.Bind, l.Bind)
	}
	return nil
}

// hostCount returns how many machines the nodes run on, by their host names. One node leads a shard, so there is a shard for
// each machine to share the work; more of them on one machine only make entries smaller.
func (c Config) hostCount() int {
	hosts := map[string]bool{}
	for _, address := range c.Peers {
		host, _, err := net.SplitHostPort(address)
		if ip := net.ParseIP(host); err != nil || host == "localhost" || ip != nil && ip.IsLoopback() {
			host = "" // this one, or an address that Validate refuses
		}
		hosts[host] = true
	}
	return max(len(hosts), 1)
}

// isWildcard reports whether an address means all addresses of a machine.
func isWildcard(address string) bool {
	host, _, err := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return err == nil && (host == "" || ip != nil && ip.IsUnspecified())
}

func checkAddress(what, address string) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%s address %q: host:port is needed", what, address)
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return fmt.Errorf("%s address %q: the port is not a number between 0 and 65535", what, address)
	}
	return nil
}
