package simtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing/fstest"
	"time"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/server"
)

const (
	dataFolder   = "data"
	clientHost   = "client"
	kafkaPort    = 9092
	httpPort     = 9644
	clusterPort  = 33145
	simSegment   = 16 << 20
	simTail      = 2 << 20
	readyTimeout = 5 * time.Minute
	exitTimeout  = 5 * time.Second // how long a stopped process may take to end its goroutines
)

// simSystem gives every machine plenty of free memory. With the host's files, a seed would depend on the host's load.
var simSystem = fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal: 16777216 kB\nMemAvailable: 16777216 kB\n")}}

// errStopped is returned if the process was ended by a fault during its start.
var errStopped = errors.New("the process was ended while it started")

// Cluster is a set of simulated machines, each with a disk, a clock, and a node while it is running.
type Cluster struct {
	gathersLeaders bool // as by default; otherwise they are spread, as in a busy cluster

	Pipes              *network.Pipes
	machines           []*machine
	founders           int // how many nodes it was formed with
	shards             int
	tight              bool
	relocationDistance int64
	recentBytes        int64
	heartbeat          time.Duration // 0 for the default
	logger             *slog.Logger

	regions map[string]string // of each host; nil without regions

	addedShards     int          // for the nodes that have joined
	store           *objectStore // nil without a continuous backup
	backupRetention time.Duration

	tier        *objectStore      // nil without one
	tierConfigs map[string]string // of the topics that can be tiered

	mu       sync.Mutex // guards the fields below
	problems []string
	claimed  map[int32]bool
}

const (
	// Limits after SnapshotOften.
	tightSnapshot  = 50
	tightTrailing  = 10
	tightRetention = 5 * time.Second
	tightMemtable  = 64 << 10
)

// SnapshotOften makes Raft take snapshots frequently and keep few entries, so that nodes install snapshots
// within minutes. It must be called before the first Boot. (Segments always have the minimum size.)
func (c *Cluster) SnapshotOften() { c.tight = true }

// KeepRecent gives the nodes a recent cache, which then serves most of a leader's reads. It must be
// called before the first Boot.
func (c *Cluster) KeepRecent() { c.recentBytes = 3 * log.RecentChunkBytes }

// RelocateSoon makes the cleaners move live records out of all sealed segments that are mostly dead. A seed does not write
// enough segments for the default. It must be called before the first Boot.
func (c *Cluster) RelocateSoon() { c.relocationDistance = 1 }

// Direct makes the nodes use direct I/O, on disks that require aligned writes. It must be called before the
// first Boot.
func (c *Cluster) Direct() {
	for _, m := range c.machines {
		m.disk.direct = true
	}
}

type machine struct {
	id            int32 // the number of its node
	disk          *Disk
	server        *server.Server // nil while it is not running
	done          chan error     // result of Run
	stop          context.CancelFunc
	fatal         chan error   // error passed to Fatal
	expectFailure atomic.Bool  // the disk fails or hangs, so the node may end itself
	clockSkew     atomic.Int64 // clock skew in nanoseconds

	leaving atomic.Bool // Its node is being removed, and may end itself for that reason.
	retired bool        // Its node does not run again.

	flags   func(*server.Config) // changes the usual configuration; may be nil
	misused bool                 // Its operator has made a mistake, so the nodes that start meanwhile may end themselves.

	stopAtStep int    // the next process ends before this disk operation; 0: none
	stopped    func() // called at that time
}

// now returns the time of the machine's clock.
func (m *machine) now() time.Time { return time.Now().Add(time.Duration(m.clockSkew.Load())) }

// maxHosts lets a node's number tell its machine, which is the last digit. Only the first nodes have no other digits.
const maxHosts = 10

func hostOf(id int32) string { return fmt.Sprint("n", id%maxHosts) }

func (c *Cluster) machine(id int32) *machine { return c.machines[id%maxHosts-1] }

// wasRemoved reports whether an error only says that the machine's node has left as it was asked to.
func (m *machine) wasRemoved(err error) bool {
	return m.leaving.Load() && errors.Is(err, server.ErrRemoved)
}

// firstGatheringSeed begins the seeds with three shards whose leaders stay together. A range of their own
// leaves the saved seeds as they are.
const firstGatheringSeed = 1_000_000_000

// heartbeatOf returns the heartbeat timeout of a seed's nodes, or 0 for the default. The last three tenths of
// every billion seeds have a long one. No seed there was saved with the default.
func heartbeatOf(seed uint64) time.Duration {
	if seed%1_000_000_000 < 700_000_000 {
		return 0
	}
	long := []time.Duration{time.Second, 2 * time.Second, 5 * time.Second}
	return long[rand.New(rand.NewPCG(seed, 900)).IntN(len(long))]
}

// NewCluster returns the given number of machines, not running and with empty disks.
func NewCluster(nodes, dataShards int, logger *slog.Logger) *Cluster {
	c := &Cluster{Pipes: network.NewPipes(), founders: nodes, shards: dataShards, logger: logger, claimed: map[int32]bool{}}
	c.Pipes.SetLatency(200 * time.Microsecond)
	for id := range int32(nodes) {
		c.machines = append(c.machines, &machine{id: id + 1, disk: NewDisk()})
	}
	return c
}

// problem records a violation.
func (c *Cluster) problem(format string, arguments ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.problems) < maxViolations {
		c.problems = append(c.problems, fmt.Sprintf(format, arguments...))
	}
}

// Problems returns the violations so far.
func (c *Cluster) Problems() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.problems)
}

// claim chooses a machine that no other fault uses, until free is called. id is 0 if there is none.
func (c *Cluster) claim(random *rand.Rand) (id int32, free func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, i := range random.Perm(len(c.machines)) {
		if id := c.machines[i].id; !c.claimed[id] {
			c.claimed[id] = true
			return id, func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				delete(c.claimed, id)
			}
		}
	}
	return 0, func() {}
}

// SetClockSkew sets how far a machine's clock is ahead of the others. It does nothing and returns false if another machine's clock is
// wrong already.
func (c *Cluster) SetClockSkew(id int32, by time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.machines {
		if by != 0 && m.id != id && m.clockSkew.Load() != 0 {
			return false
		}
	}
	c.machine(id).clockSkew.Store(int64(by))
	return true
}

// StopNextStart ends the next process of a machine before its nth disk operation, during or soon after its
// start.
func (c *Cluster) StopNextStart(id int32, step int, stopped func()) {
	m := c.machine(id)
	m.stopAtStep, m.stopped = step, stopped
}

// ExpectFailure permits a node to end itself until the next start, because its disk is about to fail.
func (c *Cluster) ExpectFailure(id int32) { c.machine(id).expectFailure.Store(true) }

// Boot starts a machine. It returns an error if the node refuses to start, or errStopped if the process was
// ended by a fault.
func (c *Cluster) Boot(id int32) error {
	for {
		started := time.Now()
		if err := c.bootOnce(id); !c.waitsForTier(err, started) {
			return err
		}
		c.Disk(id).Detach()
		c.Pipes.Crash(hostOf(id))
		time.Sleep(exitTimeout)
	}
}

func (c *Cluster) bootOnce(id int32) error {
	m := c.machine(id)
	if m.server != nil || m.retired {
		return nil
	}
	host := hostOf(id)
	m.fatal = make(chan error, 1)
	m.expectFailure.Store(m.misused)
	died, storage := m.fatal, m.disk.StartProcess()
	if m.stopAtStep > 0 {
		m.disk.StopAt(m.stopAtStep, m.stopped)
		m.stopAtStep = 0
	}
	process := m.disk.running()
	config := server.Config{
		Node: id, Data: dataFolder, DataShards: c.shards, SpreadLeaders: !c.gathersLeaders,
		Kafka:   []server.Listener{{Bind: fmt.Sprintf("%s:%d", host, kafkaPort)}},
		HTTP:    fmt.Sprintf("%s:%d", host, httpPort),
		Storage: storage, Network: c.networkOf(host, process), Logger: c.logger.With("node", id),
		SegmentBytes: simSegment, TailBytes: simTail, DirectIO: m.disk.direct, RelocationDistance: c.relocationDistance,
		RecentBytes: c.recentBytes, System: simSystem, Clock: m.now, Tier: tierOf(storeClient{c.tier, host, process}),
		Timing:        server.Timing{Heartbeat: c.heartbeat},
		BrokerConfigs: map[string]string{"broker.rack": c.rackOf(id)},
		Fatal: func(err error) {
			if !m.expectFailure.Load() && !process.hasExited() {
				c.problem("node %d ended itself: %v", id, err)
			}
			select {
			case died <- err:
			default:
			}
		},
	}
	c.addPeers(&config)
	if c.store != nil {
		config.Backup = server.Backup{Location: "bucket", Retention: c.backupRetention, Store: storeClient{c.store, host, process}}
	}
	if c.tight {
		config.Timing.Raft = server.Raft{SnapshotEntries: tightSnapshot, TrailingEntries: tightTrailing}
		config.Timing.Retention = tightRetention
		config.MemtableBytes = tightMemtable
	}
	if m.flags != nil {
		m.flags(&config)
	}
	node, err := start(config, process)
	switch {
	case err != nil && process.hasExited():
		c.Pipes.Crash(host)
		return errStopped
	case m.wasRemoved(err):
		m.disk.Detach()
		return nil
	case err != nil:
		return fmt.Errorf("node %d refuses to start: %w", id, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	m.server, m.stop, m.done = node, stop, make(chan error, 1)
	done := m.done
	go func() { done <- node.Run(ctx) }() // ends after stop or Fatal
	return nil
}

// addPeers tells a node of the others. The first nodes keep their list of peers, however outdated it is.
// The last of them also gets --join, without which it could not return with an empty disk.
func (c *Cluster) addPeers(config *server.Config) {
	addresses := map[int32]string{}
	for id := range int32(c.founders) {
		addresses[id+1] = fmt.Sprintf("%s:%d", hostOf(id+1), clusterPort)
	}
	if config.Node <= maxHosts && c.founders > 1 {
		config.Peers = addresses
	}
	isPeer := func(m *machine) bool {
		return m.id != config.Node && addresses[m.id] != "" && !m.retired && !m.leaving.Load()
	}
	if config.Node > maxHosts || config.Peers != nil && !slices.ContainsFunc(c.machines, isPeer) {
		config.Join = slices.Sorted(maps.Values(addresses))
	}
}

// start creates a node. If the process is ended in the meantime, it does not wait for it.
func start(config server.Config, p *process) (node *server.Server, err error) {
	done := make(chan struct{})
	var n *server.Server
	var newErr error
	go func() { // may never end if the process was ended
		defer close(done)
		n, newErr = server.New(config)
	}()
	for {
		select {
		case <-done:
			return n, newErr
		case <-time.After(exitTimeout):
			if p.hasExited() {
				return nil, errStopped
			}
		}
	}
}

// Crash simulates a power failure. About percent of the unsynced data survives.
func (c *Cluster) Crash(id int32, random *rand.Rand, percent int) {
	if m := c.machine(id); m.server != nil {
		c.cutPower(m, random, percent)
		c.awaitExit(m)
	}
}

// CrashAll cuts the power of all machines at the same moment.
func (c *Cluster) CrashAll(random *rand.Rand, percent func() int) {
	running := slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m.server == nil })
	for _, m := range running {
		c.cutPower(m, random, percent())
	}
	for _, m := range running {
		c.awaitExit(m)
	}
}

func (c *Cluster) cutPower(m *machine, random *rand.Rand, percent int) {
	m.expectFailure.Store(true) // the node may notice the failure first
	c.Pipes.Crash(hostOf(m.id)) // must be first: later syncs are lost, so they must not be acknowledged
	m.disk.Crash(random, percent)
}

// Kill ends a machine's process like kill -9. All data that it has written survives.
func (c *Cluster) Kill(id int32) {
	m := c.machine(id)
	if m.server == nil {
		return
	}
	m.disk.Detach()
	c.Pipes.Crash(hostOf(id))
	c.awaitExit(m)
}

// networkOf returns the network of one process. The goroutines of a killed process may keep running, and
// must not connect to the peers beside its successor.
func (c *Cluster) networkOf(host string, p *process) network.Network {
	own := c.Pipes.Host(host)
	dial := own.Dial
	own.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if p.hasExited() {
			return nil, net.ErrClosed
		}
		return dial(ctx, address)
	}
	return own
}

// KillAtOnce is Kill without waiting for the goroutines of the process. Its disk and network are gone, so they can do
// nothing more.
func (c *Cluster) KillAtOnce(id int32) {
	m := c.machine(id)
	if m.server == nil {
		return
	}
	m.disk.Detach()
	c.Pipes.Crash(hostOf(id))
	m.stop()
	m.server = nil
}

// Stop shuts a node down.
func (c *Cluster) Stop(id int32) error {
	m := c.machine(id)
	if m.server == nil {
		return nil
	}
	m.stop()
	err := <-m.done
	m.disk.Detach()
	if m.server = nil; m.wasRemoved(err) {
		return nil
	}
	return err
}

// Disk returns a machine's disk.
func (c *Cluster) Disk(id int32) *Disk { return c.machine(id).disk }

// Died returns the error with which a node ended itself, or nil.
func (c *Cluster) Died(id int32) error {
	m := c.machine(id)
	if m.server == nil {
		return nil
	}
	select {
	case err := <-m.fatal:
		select {
		case m.fatal <- err:
		default:
		}
		return err
	default:
		return nil
	}
}

// awaitExit waits for the goroutines of an ended process, whose disk and network only return errors.
func (c *Cluster) awaitExit(m *machine) {
	m.stop()
	select {
	case err := <-m.done:
		c.logger.Debug("stopped process has exited", "node", m.id, "error", err)
	case <-time.After(exitTimeout): // some goroutines wait for a disk or leader that no longer responds; a real process would be gone
		c.logger.Debug("stopped process still running", "node", m.id)
	}
	m.server = nil
}

// AwaitQuiescence ends all faults, starts all machines and waits until every node is ready.
func (c *Cluster) AwaitQuiescence() error {
	c.Pipes.UnblockAll()
	for _, m := range c.machines {
		m.disk.Slow(0)
		m.disk.Free()
		m.disk.Resume()
		m.clockSkew.Store(0)
		if c.Died(m.id) != nil {
			c.Kill(m.id)
		}
		if err := c.Boot(m.id); err != nil {
			return err
		}
	}
	return c.AwaitReady(readyTimeout)
}

// AwaitReady waits until all running nodes are ready.
func (c *Cluster) AwaitReady(within time.Duration) error {
	deadline := time.Now().Add(within)
	for {
		var reasons []error
		for _, m := range c.machines {
			if m.server == nil {
				continue
			}
			if err := m.server.Ready(); err != nil {
				reasons = append(reasons, fmt.Errorf("node %d: %w", m.id, err))
			}
		}
		if len(reasons) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("not ready within %v: %w", within, errors.Join(reasons...))
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// StopAll shuts all nodes down.
func (c *Cluster) StopAll() error {
	var err error
	for _, m := range c.machines {
		err = errors.Join(err, c.Stop(m.id))
	}
	return err
}

// NewWorkload returns a workload for this cluster.
func (c *Cluster) NewWorkload(history *History, seed uint64) *Workload {
	w := &Workload{history: history, seed: seed, tierConfigs: c.tierConfigs, network: c.Pipes.Host(clientHost), followerRack: c.rackOf(2)}
	for _, m := range c.machines {
		w.brokers = append(w.brokers, fmt.Sprintf("%s:%d", hostOf(m.id), kafkaPort))
		w.httpAddresses = append(w.httpAddresses, fmt.Sprintf("%s:%d", hostOf(m.id), httpPort))
	}
	source := rand.New(rand.NewPCG(seed, 2))
	w.random = func() *rand.Rand { return rand.New(rand.NewPCG(source.Uint64(), 3)) }
	return w
}

func (c *Cluster) rackOf(node int32) string {
	return cmp.Or(c.regionOf(node), fmt.Sprint("rack-", node))
}
