package replication

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/testkit/crashdisk"
	"github.com/stela-db/stela/log/record"
)

// trialCommitTimeout makes leaders send commit indexes often, so that a disabled gate has more effect.
const trialCommitTimeout = 100 * time.Millisecond

var exhaustivePowerCuts = flag.Bool("cuts", false, "TestPowerCut: every step with every share of unsynced data and every set of nodes, not one of them")

var errPowerless = errors.New("this machine has no power")

// powerWork is the duration of the workload during which the power is cut.
const powerWork = 40 * time.Millisecond

// powerSupply counts the disk operations of all nodes and cuts the power of the victims before a chosen one.
// The duration of syncs varies.
type powerSupply struct {
	machines  func(node int32) *machineDisk
	pipes     func(node int32)
	powerLost chan struct{} // closed when the power is cut

	mu        sync.Mutex // guards the fields below; never held while waiting
	random    *rand.Rand
	armed     bool
	counted   int32 // only operations of this node are counted; 0: all
	fast      int32 // a node with faster syncs than the others; 0: all vary
	steps     int   // since arm
	at        int   // cut the power before this operation; 0: never
	victims   []int32
	percent   int
	disks     map[int32]*nodePower
	heldSyncs map[int32]bool // nodes whose log is not synced
	images    map[int32]image
}

// nodePower is the power supply of one node between two starts.
type nodePower struct {
	mem *vfs.MemFS
	off atomic.Bool
}

// image is the state of a node's disk after the power failure.
type image struct {
	mem     *vfs.MemFS
	machine *machineDisk // nil if nothing was flushed
}

func newGrid(c *testCluster, random *rand.Rand) *powerSupply {
	g := &powerSupply{
		powerLost: make(chan struct{}), random: random, disks: map[int32]*nodePower{}, heldSyncs: map[int32]bool{}, images: map[int32]image{},
		machines: func(node int32) *machineDisk { return &c.nodes[node].disk },
		pipes:    func(node int32) { c.pipes.Crash(fmt.Sprintf("node%d", node)) },
	}
	c.wrap = g.wrap
	return g
}

func (p *powerSupply) wrap(node int32, fs vfs.FS) vfs.FS {
	s := &nodePower{mem: fs.(*vfs.MemFS)}
	p.mu.Lock()
	p.disks[node] = s
	p.mu.Unlock()
	return errorfs.Wrap(crashdisk.Disk{MemFS: s.mem}, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsRead {
			return s.check()
		}
		sync := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSyncTo
		pass(p.step(node, sync))
		for sync && strings.HasSuffix(op.Path, ".segment") && p.holdsSyncs(node) && !s.off.Load() {
			pass(time.Millisecond)
		}
		return s.check()
	}))
}

func (n *nodePower) check() error {
	if n.off.Load() {
		return errPowerless
	}
	return nil
}

// step counts a disk operation and returns how long it takes.
func (p *powerSupply) step(node int32, sync bool) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.armed || p.counted != 0 && p.counted != node {
		return 0
	}
	if p.steps++; p.steps == p.at {
		p.cutPower()
	}
	switch {
	case !sync:
		return 0
	case p.fast == node:
		return 100 * time.Microsecond
	case p.fast != 0:
		return 6 * time.Millisecond
	}
	return []time.Duration{0, 100 * time.Microsecond, time.Millisecond, 6 * time.Millisecond}[p.random.IntN(4)]
}

// cutPower cuts the power of the victims. Acknowledgements are recorded before the next sync can complete.
// The caller holds g.mu.
func (p *powerSupply) cutPower() {
	for _, node := range p.victims {
		p.disks[node].off.Store(true)
		p.pipes(node)
	}
	for _, node := range p.victims {
		var i image
		if p.random.IntN(2) == 0 {
			i.machine = &machineDisk{machines: p.machines(node).flushed()}
		}
		i.mem = p.disks[node].mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: p.percent, RNG: p.random})
		p.images[node] = i
	}
	close(p.powerLost)
}

// arm starts counting. The power is cut before operation at, or never if it is 0.
func (p *powerSupply) arm(at int, victims []int32, percent int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.armed, p.at, p.victims, p.percent = true, at, victims, percent
}

// armFor is like arm, but counts only the operations of one node, which is also the victim.
func (p *powerSupply) armFor(node int32, at int, percent int) {
	p.mu.Lock()
	p.counted = node
	p.mu.Unlock()
	p.arm(at, []int32{node}, percent)
}

// disarm stops counting, makes disk operations instantaneous, and returns their number.
func (p *powerSupply) disarm() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.armed = false
	return p.steps
}

// holdSyncs blocks or unblocks the syncs of a node's log.
func (p *powerSupply) holdSyncs(node int32, held bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heldSyncs[node] = held
}

func (p *powerSupply) holdsSyncs(node int32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.heldSyncs[node]
}

func (p *powerSupply) supplyOf(node int32) *nodePower {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.disks[node]
}

// cutPowerAndWipe stops a node without power and gives it the disk state after the failure.
func (p *powerSupply) cutPowerAndWipe(n *testNode) {
	n.mu.Lock()
	n.fatal = errPowerless
	n.mu.Unlock()
	n.disconnected.Store(true)
	n.stop()
	p.mu.Lock()
	i := p.images[n.number]
	p.mu.Unlock()
	n.mem = i.mem
	if i.machine == nil {
		n.disk.reset()
	} else {
		n.disk.replace(i.machine.machines)
	}
}

// formed returns the disks of a new cluster with a few entries in its log.
func formed(t *testing.T) map[int32]*vfs.MemFS {
	disks := map[int32]*vfs.MemFS{}
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		c.agree(1, c.fill(1, "before", 3, nil))
		c.stopAll()
		for number, n := range c.nodes {
			disks[number] = n.mem
		}
	})
	return disks
}

// trial is a test of one power failure.
type trial struct {
	disks   map[int32]*vfs.MemFS
	seed    uint64
	step    int // 0: no power failure
	victims []int32
	percent int
	fast    int32 // a node with a fast disk that stays down afterwards; 0: depends on the seed
	prepare func(*testNode)
}

func (tr *trial) String() string {
	return fmt.Sprintf("seed %d, power of %v cut before operation %d, %d %% of the unsynced data kept", tr.seed, tr.victims, tr.step, tr.percent)
}

// poweredCluster is the cluster of a trial.
type poweredCluster struct {
	*testCluster
	grid      *powerSupply
	random    *rand.Rand
	ledger    *appliedLog
	lock      chanLock // held while nodes start and stop, and by proposers
	proposers []*proposer
	running   sync.WaitGroup
	cancel    context.CancelFunc
}

// start starts a cluster on copies of the given disks.
func (tr *trial) start(t *testing.T) (*poweredCluster, error) {
	random := rand.New(rand.NewPCG(tr.seed, 5))
	entries, trailing := uint64(1000), uint64(1000)
	if random.IntN(3) == 0 { // test snapshots and their installation too
		entries, trailing = uint64(4+random.IntN(30)), uint64(1+random.IntN(20))
	}
	c := newCluster(t, 3, func(config *Config) {
		config.SnapshotEntries, config.TrailingEntries = entries, trailing
		config.CommitTimeout = trialCommitTimeout
	})
	p := &poweredCluster{testCluster: c, grid: newGrid(c, rand.New(rand.NewPCG(tr.seed, 6))), random: random, lock: make(chanLock, 1), ledger: &appliedLog{applied: map[record.Index]Committed{}}}
	p.grid.fast = tr.fast
	c.direct = tr.seed%2 == 1
	c.prepare, c.segmentBytes = tr.prepare, 64<<10
	for number, n := range c.nodes {
		n.mem = tr.disks[number].CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: random})
		n.disk.ledger = p.ledger
	}
	c.startAll()
	c.pipes.SetLatency(time.Duration(random.IntN(400)) * time.Microsecond)
	return p, within("a leader", 20*time.Second, func() error {
		if p.leading() == nil {
			return errors.New("no leader")
		}
		return nil
	})
}

// leading returns a leader, or nil. The caller holds the lock, or no node is starting or stopping.
func (p *poweredCluster) leading() *testNode {
	for _, n := range p.nodes {
		if n.up && !p.grid.supplyOf(n.number).off.Load() && n.node.Group(1).Leader().Local {
			return n
		}
	}
	return nil
}

// work runs several proposers until it is cancelled.
func (p *poweredCluster) work(t *testing.T, seed uint64) {
	ctx, cancel := context.WithCancel(t.Context())
	p.cancel = cancel
	for i := range 3 {
		w := &proposer{name: fmt.Sprint("p", i), unknown: map[string]bool{}}
		p.proposers = append(p.proposers, w)
		random := rand.New(rand.NewPCG(seed, uint64(i)))
		p.running.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				w.try(p, fmt.Sprintf("%s:%06d", w.name, i), random)
			}
		})
	}
}

// try proposes a text, if there is a leader. Results from a node without power are ignored.
func (p *proposer) try(c *poweredCluster, text string, random *rand.Rand) {
	if random.IntN(6) == 0 {
		text += strings.Repeat("x", random.IntN(20_000))
	}
	c.lock.Lock()
	at := c.leading()
	if at == nil {
		c.lock.Unlock()
		pass(10 * time.Millisecond)
		return
	}
	g, pool, power := at.node.Group(1), at.pool, c.grid.supplyOf(at.number)
	c.lock.Unlock()
	term := g.Leader().Term
	proposal, err := g.Propose(entry(pool, text, term), term)
	if err == nil {
		_, err = proposal.Wait()
	}
	switch {
	case err == nil && !power.off.Load():
		p.acked = append(p.acked, text)
	case errors.Is(err, ErrNotLeader):
	default:
		p.unknown[text] = true
	}
	select {
	case <-c.grid.powerLost:
		pass(time.Duration(20+random.IntN(60)) * time.Millisecond) // a few proposals are enough now
	default:
		pass(time.Duration(random.IntN(2000)) * time.Microsecond)
	}
}

// within waits until check returns nil, and returns an error after atMost.
func within(what string, atMost time.Duration, check func() error) error {
	deadline := time.Now().Add(atMost)
	for {
		err := check()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s: not within %v: %w", what, atMost, err)
		}
		pass(5 * time.Millisecond)
	}
}

// run performs the trial. It returns the number of disk operations during the workload, and an error if the
// result was wrong.
func (tr *trial) run(t *testing.T) (int, error) {
	p, err := tr.start(t)
	if err != nil {
		return 0, err
	}
	p.grid.arm(tr.step, tr.victims, tr.percent)
	p.work(t, tr.seed)
	timer := time.NewTimer(powerWork)
	if tr.step > 0 {
		timer.Reset(10 * powerWork)
	}
	select {
	case <-p.grid.powerLost:
		pass(time.Duration(p.random.IntN(10)) * time.Millisecond) // the others continue in the meantime
	case <-timer.C:
	}
	steps := p.grid.disarm()
	err = p.restartAfterPowerLoss(tr.victims, tr.fast)
	p.cancel()
	p.running.Wait()
	if err == nil {
		err = p.finish()
	}
	return steps, err
}

// restartAfterPowerLoss restarts the victims. The late node, if not 0, is started only after the other two
// have agreed without it.
func (p *poweredCluster) restartAfterPowerLoss(victims []int32, late int32) error {
	select {
	case <-p.grid.powerLost:
	default:
		return nil // the workload ended before this operation
	}
	p.lock.Lock()
	defer p.lock.Unlock()
	if late == 0 {
		late = int32(1 + p.random.IntN(3))
	}
	if !slices.Contains(victims, late) {
		p.isolate(late, true)
	}
	for _, number := range victims {
		p.grid.cutPowerAndWipe(p.nodes[number])
	}
	order := slices.Clone(victims)
	p.random.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	for _, number := range order {
		if number == late {
			continue
		}
		if err := p.nodes[number].tryStart(); err != nil {
			return fmt.Errorf("start node %d: %w", number, err)
		}
		pass(time.Duration(p.random.IntN(200)) * time.Millisecond)
	}
	p.lock.Unlock()
	pass(2 * time.Second)
	p.lock.Lock()
	p.pipes.UnblockAll()
	if n := p.nodes[late]; !n.up {
		if err := n.tryStart(); err != nil {
			return fmt.Errorf("start node %d late: %w", late, err)
		}
	}
	return nil
}

// finish waits until all nodes agree, and checks the result.
func (p *poweredCluster) finish() error {
	const end = "the end"
	err := within("the last proposal", 30*time.Second, func() error {
		n := p.leading()
		if n == nil {
			return errors.New("no leader")
		}
		return n.propose(1, end)
	})
	if err != nil {
		return errors.Join(err, p.ledger.firstConflict())
	}
	lists := map[int32][]string{}
	err = within("all nodes at the end", 30*time.Second, func() error {
		for number, n := range p.nodes {
			if err := n.fatalError(); err != nil {
				return fmt.Errorf("node %d: %w", number, err)
			}
			list := n.disk.machine(1).list()
			if len(list) == 0 || list[len(list)-1] != end {
				return fmt.Errorf("node %d has %d texts: %s", number, len(list), abbreviate(list))
			}
			lists[number] = list
		}
		return nil
	})
	if err == nil {
		err = p.compare(lists)
	}
	return errors.Join(err, p.ledger.firstConflict())
}

// compare checks that all lists are equal and contain everything that was acknowledged, in order.
func (p *poweredCluster) compare(lists map[int32][]string) error {
	for number := range maps.Keys(lists) {
		if !slices.Equal(lists[number], lists[1]) {
			return fmt.Errorf("node %d and node 1 differ: %d and %d texts", number, len(lists[number]), len(lists[1]))
		}
	}
	have := map[string]int{}
	for i, text := range lists[1] {
		if at, twice := have[text]; twice {
			return fmt.Errorf("%.20s is there at %d and %d", text, at, i)
		}
		have[text] = i
	}
	for _, w := range p.proposers {
		last := -1
		for _, text := range w.acked {
			at, ok := have[text]
			if !ok {
				return fmt.Errorf("acknowledged %.20s is lost", text)
			}
			if at < last {
				return fmt.Errorf("%.20s is out of order", text)
			}
			last = at
		}
	}
	return nil
}

// TestPowerCut cuts the power of one, two or all three nodes before each disk operation of a short workload.
// None, half or all of the unsynced data survives.
func TestPowerCut(t *testing.T) {
	disks := formed(t)
	steps := 0
	for seed := range uint64(3) { // the workloads differ in length
		inBubble(t, func(t *testing.T) {
			r := trial{disks: disks, seed: seed}
			n, err := r.run(t)
			if err != nil {
				t.Fatalf("without a loss of power: %v", err)
			}
			steps = max(steps, n)
		})
	}
	if steps < 60 {
		t.Fatalf("the workload takes %d steps only", steps)
	}
	sets := powerLossSets()
	percents := []int{0, 50, 100}
	trials := 0
	for step := 1; step <= steps; step += stride() {
		for i := range len(sets) * len(percents) {
			if *exhaustivePowerCuts || i == step%(len(sets)*len(percents)) {
				r := trial{disks: disks, seed: uint64(step), step: step, victims: sets[i%len(sets)], percent: percents[i%len(percents)], fast: int32(step % 4)}
				r.check(t)
				trials++
			}
		}
	}
	t.Logf("%d losses of power in %d steps", trials, steps)
}

// stride is the distance between the disk operations at which a test cuts the power. With -short
// it is a prime, so that the sample still meets every set of nodes and every share of lost data.
func stride() int {
	if testing.Short() {
		return 5
	}
	return 1
}

func powerLossSets() [][]int32 { return [][]int32{{1, 2, 3}, {1}, {1, 2}, {2}, {1, 3}, {3}, {2, 3}} }

// check runs the trial and fails the test if the result was wrong.
func (tr *trial) check(t *testing.T) {
	t.Helper()
	inBubble(t, func(t *testing.T) {
		if _, err := tr.run(t); err != nil {
			t.Errorf("%v: %v", tr, err)
		}
	})
}
