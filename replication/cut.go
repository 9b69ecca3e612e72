package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A cut names an entry of each shard such that the shards up to these entries are a state that a power
// failure could have left. Reading each shard's position at about the same time would not do: one shard
// could then have a transaction's commit, or a group's offset, without the records in another.
//
//  1. The node that takes the cut asks all leaders to hold back new proposals. Those that were slow
//     last time have to confirm before the others are asked, so that they do not wait for them.
//  2. When all have confirmed, no shard is proposing. That instant is the time of the cut.
//  3. It lets them resume. Each responds with its last proposal before the pause, once that is committed
//     and a majority has confirmed that it still leads in the same term. The confirmation rules out a
//     successor that was writing during the pause.
//
// A leader resumes by itself after a time limit, and the cut then fails. A cut writes nothing.

// cutTimeout bounds the wait for the leaders' last proposals.
const cutTimeout = 5 * time.Second

var errPauseEnded = errors.New("the pause ended too early")

// A Cut is the state of all shards at one instant.
type Cut struct {
	Time    time.Time
	Indexes []record.Index // by shard
}

// Cut takes a cut, and returns once this node has applied its entries. Proposals wait for about one
// round trip, and at most for limit. now tells the time of day. The caller may retry after any error.
func (n *Node) Cut(ctx context.Context, limit time.Duration, now func() time.Time) (*Cut, error) {
	ctx, cancel := context.WithTimeout(ctx, cutTimeout)
	defer cancel()
	cut := &Cut{Indexes: make([]record.Index, n.Shards()+1)}
	requests := map[int32][]byte{}
	id := binary.LittleEndian.AppendUint64(nil, rand.Uint64())
	for shard := range cut.Indexes {
		g := n.Group(record.Shard(shard))
		leader := g.Leader().Node
		if leader < 0 || g.IsLeaderSilent() {
			return nil, fmt.Errorf("shard %d has no leader: %w", shard, ErrNotReady)
		}
		if requests[leader] == nil {
			requests[leader] = binary.LittleEndian.AppendUint64(slices.Clone(id), uint64(limit))
		}
		requests[leader] = append(requests[leader], byte(shard))
	}
	pausing, stop := context.WithTimeout(ctx, limit)
	pauseErr := n.pauseLeaders(pausing, requests)
	stop()
	cut.Time = now()
	responses, err := n.callLeaders(ctx, kinds.CallResume, requests, func(int32) {})
	if pauseErr != nil {
		return nil, fmt.Errorf("pause the leaders: %w", pauseErr)
	}
	if err != nil {
		return nil, fmt.Errorf("resume the leaders: %w", err)
	}
	for leader, b := range responses {
		shards := requests[leader][pauseHeaderBytes:]
		if len(b) != 8*len(shards) {
			return nil, fmt.Errorf("resume response of %d bytes: %w", len(b), record.ErrCorrupt)
		}
		for i, shard := range shards {
			cut.Indexes[shard] = record.Index(binary.LittleEndian.Uint64(b[8*i:]))
		}
	}
	return cut, n.awaitCut(ctx, cut)
}

func (n *Node) pauseLeaders(ctx context.Context, requests map[int32][]byte) error {
	took, longest := map[int32]time.Duration{}, time.Duration(0)
	for leader := range requests {
		if last, found := n.pauseTimes.Load(leader); found {
			took[leader] = last.(time.Duration)
			longest = max(longest, took[leader])
		}
	}
	for _, slow := range []bool{true, false} {
		wave, start := maps.Clone(requests), time.Now()
		maps.DeleteFunc(wave, func(leader int32, _ []byte) bool { return slow != (took[leader] > longest/2) })
		if _, err := n.callLeaders(ctx, kinds.CallPause, wave, func(leader int32) { n.pauseTimes.Store(leader, time.Since(start)) }); err != nil {
			return err
		}
	}
	return nil
}

// callLeaders uses the control connections, on which the calls do not wait behind entries. It calls ended
// after each call.
func (n *Node) callLeaders(ctx context.Context, kind uint8, requests map[int32][]byte, ended func(leader int32)) (map[int32][]byte, error) {
	peers, leaders := n.endpoint.Peers(), slices.Collect(maps.Keys(requests))
	responses, errs := make([][]byte, len(leaders)), make([]error, len(leaders))
	var calls sync.WaitGroup
	for i, leader := range leaders {
		calls.Go(func() {
			defer ended(leader)
			if at := slices.IndexFunc(peers, func(p transport.PeerStatus) bool { return p.Node == leader }); at >= 0 {
				responses[i], errs[i] = n.endpoint.CallControl(ctx, peers[at].Peer, kind, requests[leader])
			} else {
				responses[i], errs[i] = n.endpoint.Call(ctx, leader, kind, requests[leader])
			}
		})
	}
	calls.Wait()
	byNode := map[int32][]byte{}
	for i, leader := range leaders {
		if errors.Is(errs[i], transport.ErrNoCall) {
			return nil, fmt.Errorf("node %d runs a release without online backups; finish the upgrade", leader)
		}
		if errs[i] != nil {
			return nil, errs[i]
		}
		byNode[leader] = responses[i]
	}
	return byNode, nil
}

// awaitCut waits until this node has applied the entries of a cut.
func (n *Node) awaitCut(ctx context.Context, cut *Cut) error {
	const interval = 20 * time.Millisecond
	for shard, index := range cut.Indexes {
		for g := n.Group(record.Shard(shard)); !g.hasApplied(index); {
			if !pause(interval, ctx.Done()) {
				return fmt.Errorf("this node is behind in shard %d: %w", shard, ctx.Err())
			}
		}
	}
	// Another node can have started a new shard only if the metadata of the cut has it.
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.offered.LastShard() >= len(cut.Indexes) {
		return fmt.Errorf("a shard is being added: %w", ErrNotReady)
	}
	return nil
}

func (g *Group) hasApplied(index record.Index) bool {
	in := g.currentInstance()
	return in != nil && in.store.durableCommit(record.Index(in.raft.CommitIndex())) >= index && in.lastUnappliedUpTo(index) == 0
}

// pauseHeaderBytes precede the shards (u8 each) in the requests to pause and to resume: the cut's
// random id u64, and the limit of the pause in nanoseconds u64. The response to the second has an
// index u64 for each shard.
const pauseHeaderBytes = 16

// A proposalPause is this node's part in one cut.
type proposalPause struct {
	id     uint64
	groups []pausedGroup
	expiry *time.Timer
}

type pausedGroup struct {
	in      *raftInstance
	term    uint64
	pending *Proposal    // the last one, if its outcome was open
	index   record.Index // otherwise the commit index
}

func (p *proposalPause) release() {
	for _, paused := range p.groups {
		<-paused.in.group.proposeGate
	}
}

func (n *Node) handlePause(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	if len(request) <= pauseHeaderBytes {
		return nil, fmt.Errorf("pause request of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	limit := min(time.Duration(binary.LittleEndian.Uint64(request[8:])), cutTimeout)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	p := &proposalPause{id: binary.LittleEndian.Uint64(request)}
	for _, shard := range request[pauseHeaderBytes:] {
		paused, err := n.instanceOf(uint32(shard)).pauseProposals(ctx)
		if err != nil {
			p.release()
			return nil, fmt.Errorf("shard %d: %w", shard, err)
		}
		p.groups = append(p.groups, paused)
	}
	deadline, _ := ctx.Deadline()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pauses[p.id] = p
	p.expiry = time.AfterFunc(time.Until(deadline), func() { n.endPause(p.id) })
	return nil, nil
}

func (in *raftInstance) pauseProposals(ctx context.Context) (pausedGroup, error) {
	if in == nil {
		return pausedGroup{}, ErrNotReady
	}
	g := in.group
	select {
	case g.proposeGate <- struct{}{}:
	case <-ctx.Done():
		return pausedGroup{}, ctx.Err()
	}
	paused := pausedGroup{in: in, term: in.leaderTerm.Load()}
	if paused.term == 0 {
		<-g.proposeGate
		return pausedGroup{}, ErrNotLeader
	}
	// Proposals are answered in order, so if the last one is, the commit index covers all that succeeded.
	if last := g.lastProposal; last != nil && !last.isDone() {
		paused.pending = last
	} else {
		paused.index = record.Index(in.raft.CommitIndex())
	}
	return paused, nil
}

// endPause lets the proposals go on. It returns nil if the pause has ended before.
func (n *Node) endPause(id uint64) *proposalPause {
	n.mu.Lock()
	p := n.pauses[id]
	delete(n.pauses, id)
	n.mu.Unlock()
	if p != nil {
		p.expiry.Stop()
		p.release()
	}
	return p
}

func (n *Node) handleResume(ctx context.Context, _ transport.Peer, request []byte) (response []byte, err error) {
	if len(request) <= pauseHeaderBytes {
		return nil, fmt.Errorf("resume request of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	p := n.endPause(binary.LittleEndian.Uint64(request))
	if p == nil {
		return nil, errPauseEnded
	}
	for _, paused := range p.groups {
		index, err := paused.lastIndex(ctx)
		if err != nil {
			return nil, fmt.Errorf("shard %d: %w", paused.in.group.number, err)
		}
		response = binary.LittleEndian.AppendUint64(response, uint64(index))
	}
	return response, nil
}

// lastIndex returns the last entry before the pause, if this node led the shard throughout.
func (p pausedGroup) lastIndex(ctx context.Context) (record.Index, error) {
	if err := p.in.group.VerifyLeader(ctx); err != nil {
		return 0, err
	}
	if p.in.leaderTerm.Load() != p.term {
		return 0, ErrNotLeader
	}
	if p.pending == nil {
		return p.index, nil
	}
	select {
	case <-p.pending.done:
		return p.pending.Wait()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}
