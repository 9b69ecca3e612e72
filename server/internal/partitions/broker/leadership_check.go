package broker

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

// verifyLeadership returns nil when, after the call began, this node still led in that generation, else ErrNotLeader. A
// deposed leader does not know it at once, and what it says of a stream's newest version, or refuses because of what it
// holds, may be stale.
func (s *shard) verifyLeadership(ctx context.Context, generation uint64) error {
	if !s.leadsInGeneration(generation) {
		return apierr.ErrNotLeader
	}
	err := s.group.VerifyLeader(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("%w: %w", apierr.ErrTimedOut, ctx.Err())
	case err != nil:
		return fmt.Errorf("%w: %w", apierr.ErrNotLeader, err)
	case !s.leadsInGeneration(generation):
		return apierr.ErrNotLeader
	}
	return nil
}

// LeadershipChecks are the verifications of one request: what it asks of many partitions needs one answer from each
// shard's voters.
type LeadershipChecks map[*shard]leadershipCheck

type leadershipCheck struct {
	generation uint64
	err        error
}

// verify is awaitCommitted and verifyLeadership, once per shard and request. A nil LeadershipChecks remembers nothing.
func (c LeadershipChecks) verify(ctx context.Context, s *shard, generation uint64) error {
	if known, ok := c[s]; ok && known.generation == generation {
		return known.err
	}
	err := s.awaitCommitted(ctx)
	if err == nil {
		err = s.verifyLeadership(ctx, generation)
	}
	if c != nil {
		c[s] = leadershipCheck{generation, err}
	}
	return err
}

// leadsInGeneration reports whether this node leads the shard in that generation.
func (s *shard) leadsInGeneration(generation uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.closed && s.leading && s.generation == generation
}

// leadership returns the term and the generation in which this node leads the partition, or ErrNotLeader.
func (p *partitionState) leadership() (record.Term, uint64, error) {
	s := p.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leading || s.closed {
		return 0, 0, apierr.ErrNotLeader
	}
	return s.term, s.generation, nil
}
