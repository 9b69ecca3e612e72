package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// VerifyLeader asks the voters for their current term. A voter that is still in this leader's term has not
// voted in a later one, and a later leader would have needed a majority. If a majority is in this leader's
// term, it was therefore the leader when the query was sent.
//
// raft.VerifyLeader is not sufficient. It counts the next response to any heartbeat, including those that
// were sent before the leader was suspended and replaced, and those of non-voters.
const (
	verifyTimeout = 5 * time.Second
	// verifyRetryInterval is the pause before voters are asked again that could not be reached or had not
	// stored the leader's term yet.
	verifyRetryInterval = 20 * time.Millisecond

	termQuestionBytes = 4 // request: shard u32; response: term u64, 0 if the shard is not running
)

// verifier verifies the leadership for all concurrent callers at once. A call during a query waits for the
// next query, because a response only proves leadership after the query was sent.
type verifier struct {
	mu      sync.Mutex // guards the fields below
	next    *pendingVerification
	running bool
}

type pendingVerification struct {
	done chan struct{} // closed when err is set
	err  error
}

// VerifyLeader returns nil if a majority of the voters confirms that this node was the leader at some time
// after the call.
func (g *Group) VerifyLeader(ctx context.Context) error {
	v := &g.verifier
	v.mu.Lock()
	if v.next == nil {
		v.next = &pendingVerification{done: make(chan struct{})}
	}
	verification := v.next
	if !v.running {
		if v.running = g.node.spawn(g.runVerifications); !v.running { // ends when there are no more callers
			v.next = nil
			v.mu.Unlock()
			return ErrClosed
		}
	}
	v.mu.Unlock()
	select {
	case <-verification.done:
		return verification.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runVerifications runs the queries one at a time.
func (g *Group) runVerifications() {
	v := &g.verifier
	for {
		v.mu.Lock()
		requested := v.next
		v.next = nil
		if requested == nil {
			v.running = false
			v.mu.Unlock()
			return
		}
		v.mu.Unlock()
		ctx, cancel := context.WithTimeout(g.node.ctx, g.node.Stretch(verifyTimeout))
		requested.err = g.verifyLeadership(ctx)
		cancel()
		close(requested.done)
	}
}

// verifyLeadership repeats the query until a majority has confirmed the leadership, or this node is no longer
// the leader.
func (g *Group) verifyLeadership(ctx context.Context) error {
	in := g.currentInstance()
	if in == nil {
		return ErrNotReady
	}
	term := in.raft.CurrentTerm()
	leads := func() bool { return in.raft.State() == raft.Leader && in.raft.CurrentTerm() == term }
	for leads() {
		switch confirmed := in.confirmTerm(ctx, term); {
		case confirmed && leads():
			return nil
		case confirmed:
			return ErrNotLeader
		}
		pause := time.NewTimer(verifyRetryInterval)
		select {
		case <-pause.C:
		case <-in.stop:
			pause.Stop()
			return ErrNotLeader
		case <-ctx.Done():
			pause.Stop()
			return fmt.Errorf("verify leadership of shard %d: %w", g.number, ctx.Err())
		}
	}
	return ErrNotLeader
}

// confirmTerm reports whether a majority of the voters, including this node, is in the given term.
func (in *raftInstance) confirmTerm(ctx context.Context, term uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, in.group.node.config.HeartbeatTimeout)
	defer cancel()
	confirmed, voters := 0, 0
	var others []transport.Peer
	for _, server := range in.raft.GetConfiguration().Configuration().Servers {
		if server.Suffrage != raft.Voter {
			continue
		}
		voters++
		peer, err := transport.ParseServerID(server.ID)
		switch {
		case err != nil:
		case peer == in.group.node.self():
			confirmed++
		default:
			others = append(others, peer)
		}
	}
	needed := voters/2 + 1
	type answer struct {
		term uint64
		err  error
	}
	responses := make(chan answer, len(others))
	for _, peer := range others {
		go func() { // ends with the response or with ctx
			t, err := in.queryTerm(ctx, peer)
			responses <- answer{t, err}
		}()
	}
	for left := len(others); left > 0 && confirmed < needed; left-- {
		if response := <-responses; response.err == nil && response.term == term {
			confirmed++
		}
	}
	return confirmed >= needed
}

// queryTerm returns the current term of another node.
func (in *raftInstance) queryTerm(ctx context.Context, peer transport.Peer) (uint64, error) {
	b, err := in.group.node.endpoint.CallControl(ctx, peer, kinds.CallTerm, binary.LittleEndian.AppendUint32(nil, uint32(in.group.number)))
	if err == nil && len(b) != 8 {
		err = fmt.Errorf("node %d: term response of %d bytes: %w", peer.Node, len(b), record.ErrCorrupt)
	}
	if err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint64(b), nil
}

// handleTerm returns this node's current term. Raft updates its term before it votes in it.
func (n *Node) handleTerm(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	if len(request) != termQuestionBytes {
		return nil, fmt.Errorf("term request of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	term := uint64(0)
	if in := n.instanceOf(binary.LittleEndian.Uint32(request)); in != nil {
		term = in.raft.CurrentTerm()
	}
	return binary.LittleEndian.AppendUint64(nil, term), nil
}

// instanceOf returns the running instance of a shard that another node names, or nil.
func (n *Node) instanceOf(shard uint32) *raftInstance {
	for _, g := range n.allGroups() {
		if uint32(g.number) == shard {
			return g.currentInstance()
		}
	}
	return nil
}
