package framework

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/stela-db/stela/client"
)

// A rollout replaces instances that have not recorded their reactions. Until it ends, nothing says
// whether they decide on a reaction's inputs or pass over them.
type rollout struct {
	// Since is how far those instances were when the first new one started; nil once they are gone.
	Since *checkpoint `json:"since"`
}

// beginRollout returns the entry with which the first instance that declares reactions notes its start.
func (l *checkpointLog) beginRollout(partitions int32) []logEntry {
	var since *checkpoint
	for partition := range partitions {
		if c, _ := l.checkpoint(track{partition: partition}); c.Offsets != nil {
			since = new(cmp.Or(since, &c).intersect(c))
		}
	}
	if since == nil || len(l.reactions) > 0 || l.rollout.Load() != nil {
		return nil
	}
	since.Parked = nil // The later checkpoints have those that are still parked.
	return []logEntry{{Rollout: &rollout{since}}}
}

// endRollout gives the reactions that the old instances have passed over checkpoints of their own, which go
// back to the rollout's start. Several new owners may do so at once.
func (s *session) endRollout(ctx context.Context, t *term) error {
	for current := s.shared.rollout.Load(); current != nil && current.Since != nil && len(t.owned) > 0; {
		entries, err := s.rewindMissed(ctx, t, current.Since.within(t.topicIDs, s.definition.Topic))
		if err == nil {
			if err := cmp.Or(s.awaitPublished(ctx, entries), s.awaitPublished(ctx, []logEntry{{Rollout: &rollout{}}}), s.awaitCheckpoints(ctx)); err != nil {
				return err
			}
			break
		}
		if err := s.pauseAfter(ctx, err, s.definition.Inputs...); err != nil {
			return err
		}
	}
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	for _, r := range s.definition.reactions() {
		if s.shared.reactions[r].Added && !slices.Contains(s.added, r) {
			s.added = append(s.added, r)
		}
	}
	return nil
}

func (s *session) rewindMissed(ctx context.Context, t *term, since checkpoint) (entries []logEntry, err error) {
	end, err := s.client.StableOffsets(ctx, s.definition.Inputs...)
	if err != nil {
		return nil, err
	}
	passed, rewound := combine(end, nil, lower), make([]checkpoint, t.partitions)
	for partition := range t.partitions {
		c, _ := s.logged(t, track{partition: partition})
		passed, rewound[partition] = combine(passed, c.Offsets, higher), c.intersect(since)
	}
	missed, err := s.missedReactions(ctx, combine(end, since.Offsets, lower), combine(end, passed, lower))
	for r := range missed {
		s.logger.Info("a new reaction catches up on the inputs of the rollout", "service", s.definition.Name, "reaction", r.String())
		for partition := range t.partitions {
			entries = append(entries, track{partition, r}.entry(rewound[partition]))
		}
		entries = append(entries, logEntry{Reaction: &declaredReaction{reaction: r, Added: true}})
	}
	return entries, err
}

// missedReactions returns the reactions that have inputs in a range, but have never had an effect. The old
// instances knew any other one, and their refusals must stand.
func (s *session) missedReactions(ctx context.Context, from, to client.Offsets) (map[reaction]bool, error) {
	tx := s.core.database.Begin()
	defer tx.Discard()
	missed, known, isRollout := map[reaction]bool{}, map[reaction]bool{}, true
	visit := func(in *routedInput) {
		switch r := in.reaction(); {
		case known[r], !isRollout && !missed[r], slices.Contains(s.added, r):
		case s.core.effects(tx, in) > 0:
			known[r] = true
			delete(missed, r)
		default:
			missed[r] = true
		}
	}
	err := s.replayRouted(ctx, &term{}, from, to, visit)
	// Most reactions have had an effect lately, so the search goes backwards.
	isRollout = false
	for step := int64(lookBack); err == nil && len(missed) > 0 && from.Events() > 0; step *= 2 {
		from, to = combine(from, nil, func(offset, _ int64) int64 { return max(0, offset-step) }), from
		s.logger.Info("checking which reactions are new", "service", s.definition.Name, "inputs_left", to.Events())
		err = s.replayRouted(ctx, &term{}, from, to, visit)
	}
	return missed, errors.Join(err, tx.Err())
}
