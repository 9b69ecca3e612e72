package replication

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

// gateCase blocks an entry in a gate by holding back the syncs of a node, and changes the leader in the
// meantime. The nodes are named by their initial roles: the leader, a follower and the other follower.
type gateCase struct {
	name         string
	unsynced     gateRole   // node whose log is not synced
	disconnected gateRole   // node that does not receive the entry
	victims      []gateRole // nodes that then lose their unsynced data
	down         gateRole   // node that is down during the next election
	candidate    gateRole   // node that starts an election immediately
}

const (
	noRole gateRole = iota
	leader
	follower
	other
)

// gateRole is the initial role of a node in a gateCase.
type gateRole int

func gateCases() []gateCase {
	return []gateCase{
		{"the follower leads with it", follower, other, nil, leader, follower},
		{"the follower loses it", follower, other, []gateRole{follower}, leader, noRole},
		{"leader and follower lose power", follower, other, []gateRole{leader, follower}, leader, noRole},
		{"all lose power, the follower held", follower, other, []gateRole{leader, follower, other}, leader, noRole},
		{"a follower leads with what the leader has not synced", leader, noRole, nil, noRole, follower},
		{"the leader is down", leader, noRole, nil, leader, follower},
		{"the leader loses it, the follower is down", leader, other, []gateRole{leader}, follower, noRole},
		{"the leader loses it", leader, other, []gateRole{leader}, noRole, noRole},
		{"all lose power, the leader held", leader, other, []gateRole{leader, follower, other}, follower, noRole},
	}
}

// run runs the case and returns an error if the result was wrong.
func (gc *gateCase) run(t *testing.T, disks map[int32]*vfs.MemFS, prepare func(*testNode)) error {
	r := trial{disks: disks, seed: 1, prepare: prepare} // without snapshots
	p, err := r.start(t)
	if err != nil {
		return err
	}
	first := p.leading()
	nodes := map[gateRole]*testNode{leader: first, follower: p.nodes[first.number%3+1], other: p.nodes[(first.number+1)%3+1]}
	if gc.disconnected != noRole {
		p.isolate(nodes[gc.disconnected].number, true)
	}
	p.grid.holdSyncs(nodes[gc.unsynced].number, true)
	const text = "in the gate"
	w := &proposer{name: "gate", unknown: map[string]bool{}}
	p.proposers = append(p.proposers, w)
	g := first.node.Group(1)
	term := g.Leader().Term
	proposal, err := g.Propose(entry(first.pool, text, term), term)
	if err != nil {
		return err
	}
	pass(2*trialCommitTimeout + 50*time.Millisecond) // Raft sends the commit index after a random one to two timeouts
	var early error
	select {
	case <-proposal.done:
		if proposal.err == nil {
			w.acked = append(w.acked, text)
			early = errors.New("it was acknowledged before a majority and the leader had it")
		}
	default:
	}
	for number, n := range p.nodes {
		if slices.Contains(n.disk.machine(1).list(), text) {
			early = errors.Join(early, fmt.Errorf("node %d has applied what is not durable on its leader and a majority", number))
		}
	}
	if early != nil {
		p.grid.holdSyncs(nodes[gc.unsynced].number, false)
		pass(100 * time.Millisecond)
		return early // with a disabled gate, the cluster may not recover at all
	}
	return errors.Join(gc.change(p, nodes), p.finish())
}

// change cuts the power of the victims and lets another node become the leader.
func (gc *gateCase) change(p *poweredCluster, nodes map[gateRole]*testNode) error {
	var victims []int32
	for _, v := range gc.victims {
		victims = append(victims, nodes[v].number)
	}
	if len(victims) > 0 {
		p.grid.arm(1, victims, 0)
		p.grid.step(0, false)
		p.grid.disarm()
		for _, number := range victims {
			p.grid.cutPowerAndWipe(p.nodes[number])
		}
	}
	p.pipes.UnblockAll()
	if gc.down != noRole {
		p.isolate(nodes[gc.down].number, true)
	}
	if gc.candidate != noRole {
		pass(20 * time.Millisecond) // until the node is connected
		nodes[gc.candidate].node.Group(1).currentInstance().startElection()
		pass(50 * time.Millisecond)
	}
	p.grid.holdSyncs(nodes[gc.unsynced].number, false)
	for _, number := range victims {
		if gc.down != noRole && number == nodes[gc.down].number {
			continue
		}
		if err := p.nodes[number].tryStart(); err != nil {
			return fmt.Errorf("start node %d: %w", number, err)
		}
	}
	pass(2 * time.Second)
	p.pipes.UnblockAll()
	if gc.down != noRole && slices.Contains(gc.victims, gc.down) {
		if err := nodes[gc.down].tryStart(); err != nil {
			return fmt.Errorf("start node %d late: %w", nodes[gc.down].number, err)
		}
	}
	return nil
}

// TestLeaderChangeInGate changes the leader while an entry waits for the disk of one node.
func TestLeaderChangeInGate(t *testing.T) {
	disks := formed(t)
	for _, gc := range gateCases() {
		inBubble(t, func(t *testing.T) {
			if err := gc.run(t, disks, nil); err != nil {
				t.Errorf("%s: %v", gc.name, err)
			}
		})
	}
}

// TestOnlyCommandsApplyBeforeSync elects a leader whose log is not synced. It must not count itself, so the
// first entry of its term is not committed. If Raft's own entries were treated like commands, it would be.
func TestOnlyCommandsApplyBeforeSync(t *testing.T) {
	disks := formed(t)
	for _, own := range []bool{false, true} {
		inBubble(t, func(t *testing.T) {
			r := trial{disks: disks, seed: 1, prepare: func(n *testNode) { n.node.disabledGates = disabledGates{internalEntries: own} }}
			p, err := r.start(t)
			if err != nil {
				t.Fatal(err)
			}
			first := p.leading()
			next := p.nodes[first.number%3+1]
			if err := within("a quiet log", time.Second, func() error {
				if s := next.node.Group(1).Status(); s.Commit != s.Last || s.Commit != first.node.Group(1).Status().Last {
					return fmt.Errorf("%+v", s)
				}
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			p.grid.holdSyncs(next.number, true)
			p.isolate(first.number, true)
			in := next.node.Group(1).currentInstance()
			before := record.Index(in.raft.CommitIndex())
			in.startElection()
			pass(300 * time.Millisecond)
			if in.raft.State() != raft.Leader {
				t.Fatal("the node does not lead")
			}
			early := record.Index(in.raft.CommitIndex()) > before
			if early != own {
				t.Errorf("own entries pass early: %v; entry %d of %d is committed, %d is durable", own, in.raft.CommitIndex(), in.raft.LastIndex(), next.log.Shard(1).Durable())
			}
			p.grid.holdSyncs(next.number, false)
			p.pipes.UnblockAll()
			if err := p.finish(); err != nil && !own {
				t.Error(err)
			}
		})
	}
}

// maxSeeds is the number of random power failures within which a disabled gate must be detected.
const maxSeeds = 300

// TestDisabledGateIsDetected checks that the tests above fail if one of the gates is disabled.
func TestDisabledGateIsDetected(t *testing.T) {
	disks := formed(t)
	for name, open := range map[string]disabledGates{"success": {appendReply: true}, "applied": {applyEntries: true}, "commit": {commit: true}} {
		t.Run(name, func(t *testing.T) {
			prepare := func(n *testNode) { n.node.disabledGates = open }
			noticed := 0
			for _, gc := range gateCases() {
				inBubble(t, func(t *testing.T) {
					if err := gc.run(t, disks, prepare); err != nil {
						t.Logf("%s: %v", gc.name, err)
						noticed++
					}
				})
			}
			if noticed == 0 {
				t.Error("no change of the leader noticed it")
			}
			var err error
			seed := uint64(0)
			for ; seed < maxSeeds && err == nil; seed++ {
				inBubble(t, func(t *testing.T) { err = atRandom(disks, seed, prepare).runOnly(t) })
			}
			if err == nil {
				t.Errorf("%d losses of power did not notice it", maxSeeds)
			}
			t.Logf("noticed by seed %d: %v", seed, err)
		})
	}
}

// atRandom returns a trial in which all nodes lose their unsynced data at a random operation. One node has a
// faster disk, so that it often has entries that the others lack.
func atRandom(disks map[int32]*vfs.MemFS, seed uint64, prepare func(*testNode)) *trial {
	random := rand.New(rand.NewPCG(seed, 7))
	fast := int32(1 + random.IntN(3))
	victims := []int32{1, 2, 3}
	if random.IntN(2) == 0 {
		victims = slices.DeleteFunc(victims, func(node int32) bool { return node == fast })
	}
	return &trial{disks: disks, seed: seed, step: 1 + random.IntN(60), victims: victims, fast: fast, prepare: prepare}
}

func (tr *trial) runOnly(t *testing.T) error {
	_, err := tr.run(t)
	return err
}
