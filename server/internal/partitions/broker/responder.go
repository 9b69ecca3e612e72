package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/replication"
)

// runResponder answers what was proposed, in order, until the sequencer has ended.
func (s *shard) runResponder() {
	var failed error // the first of the generation
	var generation uint64
	for p := range s.proposals {
		if p.generation != generation {
			generation, failed = p.generation, nil
		}
		err := p.err
		proposals := 0
		if p.raft != nil {
			_, err = p.raft.Wait()
		}
		if p.raft != nil || p.err != nil {
			proposals = 1
		} else {
			err = failed
		}
		if err != nil && failed == nil {
			failed = err
			s.failGeneration(generation)
		}
		s.completedProposal.Store(p.number)
		if proposals == 0 && err == nil && p.hasRejections() {
			s.running.Go(func() { // ends when a majority has answered, or none can
				s.respond(p, s.verifyLeadership(context.Background(), p.generation), 0)
			})
			continue
		}
		s.respond(p, clientError(err), proposals)
	}
}

// hasRejections reports whether a batch of the proposal was refused, or a marker had nothing to end. Unless the proposal had an entry committed, producers
// are told only when a majority has confirmed that this node still leads: a deposed leader would refuse what its successor
// accepts.
func (p *proposal) hasRejections() bool {
	for i := range p.items {
		if p.items[i].result.Err != nil || p.items[i].marker != nil {
			return true
		}
	}
	return false
}

// respond answers all items of a proposal and releases their bytes.
func (s *shard) respond(p *proposal, err error, proposals int) {
	for i := range p.items {
		if it := &p.items[i]; it.replicas > 0 && err == nil && it.result.Err == nil {
			s.answerWhenReplicated(it)
			continue
		}
		p.items[i].respond(err)
	}
	s.releaseInFlight(p.bytes, proposals)
	clear(p.items)
	p.raft = nil
	s.proposalPool.Put(p)
}

// isNotApplied reports whether an error of a proposal says that the entry is not and never will be applied.
func isNotApplied(err error) bool {
	return errors.Is(err, replication.ErrNotLeader) || errors.Is(err, replication.ErrSkipped) || errors.Is(err, replication.ErrNotReady)
}

// clientError turns the error of a proposal into what a client may conclude from it.
func clientError(err error) error {
	switch {
	case err == nil:
		return nil
	case isNotApplied(err):
		return apierr.ErrNotLeader
	}
	return fmt.Errorf("%w: %w", apierr.ErrTimedOut, err)
}
