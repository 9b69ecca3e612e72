package replication

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// Proposal is an entry that has been proposed to Raft.
type Proposal struct {
	frame  *frame.Frame // referenced until Raft has answered
	future raft.ApplyFuture
	once   sync.Once
	done   chan struct{} // closed when index and err are set
	index  record.Index
	err    error
}

// Wait returns the result of the proposal:
//
//   - nil: the entry is committed, and applied on this node;
//   - ErrNotLeader: the entry is not and will never be applied;
//   - ErrUnknownOutcome: the entry may be applied, now or later;
//   - any other error was returned by the state machine.
func (p *Proposal) Wait() (record.Index, error) {
	<-p.done
	return p.index, p.err
}

func (p *Proposal) isDone() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *Proposal) finish(index uint64, err error) {
	p.once.Do(func() {
		p.index, p.err = record.Index(index), err
		close(p.done)
	})
}

// proposals are the proposals that Raft has not answered yet. Success is reported by the FSM goroutine, and
// failure by Raft's future.
type proposals struct {
	awaitingRaft chan *Proposal // in the order of Propose

	mu      sync.Mutex // guards waiting
	waiting map[*byte]*Proposal
}

// maxPendingProposals is the number of pending proposals above which Propose blocks.
const maxPendingProposals = 1024

func newProposals() *proposals {
	return &proposals{awaitingRaft: make(chan *Proposal, maxPendingProposals), waiting: map[*byte]*Proposal{}}
}

func (ps *proposals) add(p *Proposal) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.waiting[&p.frame.Bytes()[0]] = p
}

// onApplied is called by the FSM goroutine with the result of an entry. Proposals are identified by the
// address of their data, so entries of other leaders are ignored.
func (ps *proposals) onApplied(l *raft.Log, err error) {
	if l.Type != raft.LogCommand || len(l.Data) == 0 {
		return
	}
	ps.mu.Lock()
	p := ps.waiting[&l.Data[0]]
	ps.mu.Unlock()
	if p != nil {
		p.finish(l.Index, proposalError(err))
	}
}

// proposalError converts an error of the state machine for the proposer.
func proposalError(err error) error {
	if errors.Is(err, ErrSkipped) {
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	return err
}

// raftError converts an error of Raft for the proposer. Only these three errors mean that the entry was not
// appended. After any other error, it may still be committed.
func raftError(err error) error {
	if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) || errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
}

// resolveProposals waits for Raft's answers. It ends when awaitingRaft is closed and empty.
func (in *raftInstance) resolveProposals() {
	for p := range in.proposals.awaitingRaft {
		err := p.future.Error()
		if err != nil {
			p.finish(0, raftError(err))
		} else {
			response, _ := p.future.Response().(error)
			p.finish(p.future.Index(), proposalError(response))
		}
		in.watchTransfer(err)
		in.proposals.mu.Lock()
		delete(in.proposals.waiting, &p.frame.Bytes()[0])
		in.proposals.mu.Unlock()
		p.frame.Release()
		in.donePending()
	}
}

// Propose passes an entry to Raft. f must contain exactly one entry in the format of log/record, and Propose
// takes over one reference to it. term is the term that was passed to StateMachine.BecomeLeader. Propose
// blocks until Raft's main loop has accepted the entry, which is after the previous entries were queued for
// the disk. An error means that the entry was not appended.
func (g *Group) Propose(f *frame.Frame, term record.Term) (*Proposal, error) {
	if _, err := record.FooterSize(f.Bytes()); err != nil {
		f.Release()
		return nil, fmt.Errorf("propose to shard %d: %w", g.number, err)
	}
	// Check this here: once Raft has accepted an entry, an error of the log is fatal.
	if n, limit := len(f.Bytes()), min(transport.MaxEntry, g.node.config.Log.MaxEntryBytes()); n > limit {
		f.Release()
		return nil, fmt.Errorf("propose %d bytes to shard %d, limit %d: %w", n, g.number, limit, record.ErrTooLarge)
	}
	if !g.enterProposeGate() {
		f.Release()
		return nil, fmt.Errorf("shard %d is stopping: %w", g.number, ErrNotLeader)
	}
	defer func() { <-g.proposeGate }()
	in := g.currentInstance()
	if in == nil || in.leaderTerm.Load() != uint64(term) || !in.addPending() {
		f.Release()
		return nil, fmt.Errorf("shard %d in term %d: %w", g.number, term, ErrNotLeader)
	}
	p := &Proposal{frame: f, done: make(chan struct{})}
	in.proposals.add(p)
	p.future = in.raft.ApplyLog(raft.Log{Data: f.Bytes(), Extensions: f.Handle()}, 0)
	in.proposals.awaitingRaft <- p
	g.lastProposal = p
	return p, nil
}
