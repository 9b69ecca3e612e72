package replication

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A node whose stop ends the majority has the last chance to take a cut. That cut has all acknowledged
// writes only if no leader proposes between it and the stop, so the node makes all nodes hold back their
// proposals for that time. A hold is a lease: it ends by itself soon after the node has gone.
//
// Each node notes that it stops before it asks the others. Of two that stop at once, at least one
// therefore knows that it cannot count on the other.

const (
	holdLease       = 2 * time.Second
	holdRenewal     = 250 * time.Millisecond
	holdCallTimeout = time.Second
	holdPoll        = 20 * time.Millisecond
)

// EndWrites tells the other nodes that this one is about to close. If the majority ends with it, no node
// proposes anything until then, and EndWrites returns true.
func (n *Node) EndWrites() bool {
	n.stopping.Store(true)
	in := n.Group(record.Metadata).currentInstance()
	if in == nil || !n.membership.hasQuorum(in.servers()) {
		return false
	}
	voters := in.voters()
	if !slices.Contains(voters, n.self()) || n.callStopping(voters, false) > len(voters)/2 {
		return false
	}
	if len(voters) > 1 {
		n.callStopping(voters, true)
		n.spawn(func() { // ends at Close, or when a returning node gives the others a majority
			for pause(holdRenewal, n.ctx.Done()) {
				if n.callStopping(voters, true) > len(voters)/2 {
					return
				}
			}
		})
	}
	return true
}

// callStopping returns how many of the voters keep running. With hold, it begins or renews their holds.
func (n *Node) callStopping(voters []transport.Peer, hold bool) int {
	ctx, cancel := context.WithTimeout(n.ctx, holdCallTimeout)
	defer cancel()
	if hold {
		n.holdProposals()
	}
	var staying atomic.Int32
	var calls sync.WaitGroup
	for _, p := range n.endpoint.Peers() {
		if !p.Connected {
			continue
		}
		calls.Go(func() { // ends with ctx
			response, err := n.endpoint.CallControl(ctx, p.Peer, kinds.CallStopping, flagByte(hold))
			if slices.Contains(voters, p.Peer) && err == nil && slices.Equal(response, flagByte(false)) {
				staying.Add(1)
			}
		})
	}
	calls.Wait()
	return int(staying.Load())
}

// handleStopping responds whether this node stops too (u8). The request says whether to hold proposals (u8).
func (n *Node) handleStopping(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	if len(request) != 1 {
		return nil, fmt.Errorf("notice of a stop of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	if request[0] != 0 {
		n.holdProposals()
	}
	return flagByte(n.stopping.Load()), nil
}

func flagByte(set bool) []byte {
	if set {
		return []byte{1}
	}
	return []byte{0}
}

func (n *Node) holdProposals() { n.heldUntil.Store(new(time.Now().Add(holdLease))) }

// enterProposeGate takes proposeGate once no hold is in force. A node that stops gives up instead, because
// its own hold lasts until it has closed. It waits a moment first, so that a proposer that retries does not spin.
func (g *Group) enterProposeGate() bool {
	for {
		g.proposeGate <- struct{}{}
		if until := g.node.heldUntil.Load(); until == nil || time.Now().After(*until) {
			return true
		}
		<-g.proposeGate
		if !pause(holdPoll, g.node.ctx.Done()) || g.node.stopping.Load() {
			return false
		}
	}
}
