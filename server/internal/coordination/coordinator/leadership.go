package coordinator

import (
	"context"
	"errors"
	"sync"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// A leadership is one uninterrupted time as the coordinator of a shard. Answers are sent in the order in which they were
// decided, each when all records that were decided up to then are committed: an answer may depend on any of them.
type leadership struct {
	mu                sync.Mutex       // guards all
	pendingRounds     []*responseRound // not answered yet, in order
	waiters           map[uint64]chan group.Reply
	failed            bool
	proposalsInFlight int           // proposals whose outcome is not known
	drainedCh         chan struct{} // made by awaitProposals; closed when none is in flight

	verifying map[*verifyingCommit]struct{} // guarded by the coordinator's mu
}

// A responseRound is what one decision led to.
type responseRound struct {
	responses         []group.Reply
	proposalsInFlight int // its proposals whose outcome is not known
}

func newLeadership() *leadership {
	return &leadership{waiters: map[uint64]chan group.Reply{}, verifying: map[*verifyingCommit]struct{}{}}
}

// addWaiter registers who waits for the answer to a token; the channel has room for it. It returns false when the leadership
// has failed and will answer nothing any more.
func (l *leadership) addWaiter(token uint64, response chan group.Reply) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed {
		return false
	}
	l.waiters[token] = response
	return true
}

// removeWaiter forgets who waits for a token.
func (l *leadership) removeWaiter(token uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.waiters, token)
}

// addRound adds answers that depend on that many proposals, and on all before them. It returns nil when the leadership has
// failed: then nothing may be proposed any more.
func (l *leadership) addRound(responses []group.Reply, proposals int) *responseRound {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed {
		return nil
	}
	waiting := &responseRound{responses: responses, proposalsInFlight: proposals}
	l.proposalsInFlight += proposals
	l.pendingRounds = append(l.pendingRounds, waiting)
	l.sendCommittedResponses()
	return waiting
}

// completeProposal notes the outcome of one proposal. It returns true once, when that made the leadership fail.
func (l *leadership) completeProposal(waiting *responseRound, err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	waiting.proposalsInFlight--
	l.proposalsInFlight--
	if l.proposalsInFlight == 0 && l.drainedCh != nil {
		close(l.drainedCh)
		l.drainedCh = nil
	}
	if err == nil {
		l.sendCommittedResponses()
		return false
	}
	if l.failed {
		return false
	}
	l.failLocked(commitError(err))
	return true
}

// commitError tells a client whose records were refused to try again, here or at the next coordinator.
func commitError(err error) error {
	if errors.Is(err, apierr.ErrNotLeader) {
		return apierr.ErrNotCoordinator
	}
	return apierr.ErrCoordinatorNotAvailable
}

// sendCommittedResponses sends the answers all of whose records are committed. The caller holds mu.
func (l *leadership) sendCommittedResponses() {
	if l.failed {
		return
	}
	done := 0
	for done < len(l.pendingRounds) && l.pendingRounds[done].proposalsInFlight == 0 {
		for _, a := range l.pendingRounds[done].responses {
			if caller := l.waiters[a.Token]; caller != nil {
				caller <- a
				delete(l.waiters, a.Token)
			}
		}
		done++
	}
	if done == len(l.pendingRounds) {
		l.pendingRounds = nil
	} else {
		l.pendingRounds = l.pendingRounds[done:]
	}
}

// fail gives everybody who still waits an error.
func (l *leadership) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.failed {
		l.failLocked(err)
	}
}

func (l *leadership) failLocked(err error) {
	l.failed = true
	l.pendingRounds = nil
	for token, caller := range l.waiters {
		caller <- group.Reply{Token: token, Err: err}
		delete(l.waiters, token)
	}
}

// awaitProposals waits until the outcome of every proposal is known.
func (l *leadership) awaitProposals(ctx context.Context) error {
	l.mu.Lock()
	if l.proposalsInFlight == 0 {
		l.mu.Unlock()
		return nil
	}
	if l.drainedCh == nil {
		l.drainedCh = make(chan struct{})
	}
	idle := l.drainedCh
	l.mu.Unlock()
	select {
	case <-idle:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
