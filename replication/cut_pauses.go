package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

var errPauseEnded = errors.New("the pause ended too early")

// cutPauses asks the leaders to hold back their proposals during a cut, and holds back those of this node.
type cutPauses struct {
	node   *Node
	delays sync.Map // how long each leader took to confirm its last pause

	mu sync.Mutex // guards active
	// active has the pauses by the id of their cut. Each holds the proposeGates of its groups, and the
	// caller that removes it releases them.
	active map[uint64]*proposalPause
}

func newCutPauses(n *Node) *cutPauses {
	return &cutPauses{node: n, active: map[uint64]*proposalPause{}}
}

func (c *cutPauses) pauseLeaders(ctx context.Context, requests map[int32][]byte) error {
	took, longest := map[int32]time.Duration{}, time.Duration(0)
	for leader := range requests {
		if last, found := c.delays.Load(leader); found {
			took[leader] = last.(time.Duration)
			longest = max(longest, took[leader])
		}
	}
	for _, slow := range []bool{true, false} {
		wave, start := maps.Clone(requests), time.Now()
		maps.DeleteFunc(wave, func(leader int32, _ []byte) bool { return slow != (took[leader] > longest/2) })
		if _, err := c.callLeaders(ctx, kinds.CallPause, wave, func(leader int32) { c.delays.Store(leader, time.Since(start)) }); err != nil {
			return err
		}
	}
	return nil
}

// callLeaders uses the control connections, on which the calls do not wait behind entries. It calls ended
// after each call.
func (c *cutPauses) callLeaders(ctx context.Context, kind uint8, requests map[int32][]byte, ended func(leader int32)) (map[int32][]byte, error) {
	peers, leaders := c.node.endpoint.Peers(), slices.Collect(maps.Keys(requests))
	responses, errs := make([][]byte, len(leaders)), make([]error, len(leaders))
	var calls sync.WaitGroup
	for i, leader := range leaders {
		calls.Go(func() {
			defer ended(leader)
			if at := slices.IndexFunc(peers, func(p transport.PeerStatus) bool { return p.Node == leader }); at >= 0 {
				responses[i], errs[i] = c.node.endpoint.CallControl(ctx, peers[at].Peer, kind, requests[leader])
			} else {
				responses[i], errs[i] = c.node.endpoint.Call(ctx, leader, kind, requests[leader])
			}
		})
	}
	calls.Wait()
	byNode := map[int32][]byte{}
	for i, leader := range leaders {
		if errs[i] != nil {
			return nil, errs[i]
		}
		byNode[leader] = responses[i]
	}
	return byNode, nil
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

func (c *cutPauses) handlePause(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	if len(request) <= pauseHeaderBytes {
		return nil, fmt.Errorf("pause request of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	limit := min(time.Duration(binary.LittleEndian.Uint64(request[8:])), cutTimeout)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	p := &proposalPause{id: binary.LittleEndian.Uint64(request)}
	for _, shard := range request[pauseHeaderBytes:] {
		paused, err := c.node.instanceOf(uint32(shard)).pauseProposals(ctx)
		if err != nil {
			p.release()
			return nil, fmt.Errorf("shard %d: %w", shard, err)
		}
		p.groups = append(p.groups, paused)
	}
	deadline, _ := ctx.Deadline()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.active[p.id] = p
	p.expiry = time.AfterFunc(time.Until(deadline), func() { c.endPause(p.id) })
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
func (c *cutPauses) endPause(id uint64) *proposalPause {
	c.mu.Lock()
	p := c.active[id]
	delete(c.active, id)
	c.mu.Unlock()
	if p != nil {
		p.expiry.Stop()
		p.release()
	}
	return p
}

func (c *cutPauses) handleResume(ctx context.Context, _ transport.Peer, request []byte) (response []byte, err error) {
	if len(request) <= pauseHeaderBytes {
		return nil, fmt.Errorf("resume request of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	p := c.endPause(binary.LittleEndian.Uint64(request))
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
