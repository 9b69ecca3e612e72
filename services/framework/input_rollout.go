package framework

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// maxWitnesses bounds the inputs that are kept in memory to find new reactions.
const maxWitnesses = 10_000

// A rollout replaces instances that have not recorded their reactions. Until it ends, nothing says
// whether they decide on a reaction's inputs or pass over them.
type rollout struct {
	// Since is how far those instances were when the first new one started; nil once they are gone.
	Since *checkpoint `json:"since"`
	// After is a time before all later decisions. The times of inputs come from other clocks.
	After time.Time `json:"after,omitzero"`
}

// beginRollout returns the entry with which the first instance that declares reactions notes its start.
func (l *checkpointLog) beginRollout(partitions int32, now time.Time) []logEntry {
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
	return []logEntry{{Rollout: &rollout{since, now.Add(-time.Minute)}}}
}

// endRollout gives the reactions that the old instances have passed over checkpoints of their own, which go
// back to the rollout's start. Several new owners may do so at once.
func (s *session) endRollout(ctx context.Context, t *term) error {
	for current := s.shared.rollout.Load(); current != nil && current.Since != nil && len(t.owned) > 0; {
		entries, err := s.rewindMissed(ctx, t, current.Since.within(t.topicIDs, s.definition.Topic), current.After)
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

func (s *session) rewindMissed(ctx context.Context, t *term, since checkpoint, after time.Time) (entries []logEntry, err error) {
	end, err := s.client.StableOffsets(ctx, s.definition.Inputs...)
	if err != nil {
		return nil, err
	}
	passed, rewound := combine(end, nil, lower), make([]checkpoint, t.partitions)
	for partition := range t.partitions {
		c, _ := s.logged(t, track{partition: partition})
		passed, rewound[partition] = combine(passed, c.Offsets, higher), c.intersect(since)
	}
	missed, err := s.missedReactions(ctx, t, combine(end, since.Offsets, lower), combine(end, passed, lower), after)
	for r := range missed {
		s.logger.Info("a new reaction catches up on the inputs of the rollout", "service", s.definition.Name, "reaction", r.String())
		for partition := range t.partitions {
			entries = append(entries, track{partition, r}.entry(rewound[partition]))
		}
		entries = append(entries, logEntry{Reaction: &declaredReaction{reaction: r, Added: true}})
	}
	return entries, err
}

// A witness is an input of the rollout that has had no effect. If its handler accepts it in each state that
// its stream has had since, the old instances cannot have run that handler.
type witness struct {
	stream   string
	reaction reaction
}

// missedReactions returns the reactions that the old instances have provably passed over in a range of inputs.
// They may have refused the inputs of any other one, and that must stand.
func (s *session) missedReactions(ctx context.Context, t *term, from, to client.Offsets, after time.Time) (map[reaction]bool, error) {
	if from.Includes(to) || s.definition.Erase == nil {
		return map[reaction]bool{}, nil
	}
	tx := s.core.database.Begin()
	defer tx.Discard()
	witnesses, known := map[witness]*Input{}, map[reaction]bool{}
	err := s.replayRouted(ctx, &term{}, lookBackFrom(from), to, func(in *routedInput) {
		r := in.reaction()
		known[r] = known[r] || s.core.effects(tx, in) > 0 || slices.Contains(s.added, r)
		if known[r] || isBelow(positionOf(in.record), from) || s.isDroppedInput(in.record) || len(witnesses) >= maxWitnesses {
			return
		}
		for _, stream := range in.route.Streams {
			c, _ := s.logged(t, track{partition: client.PartitionOf(stream, t.partitions)})
			if !c.needs(positionOf(in.record)) && s.accepts(ctx, tx, stream, &in.Input) {
				witnesses[witness{stream, r}] = new(in.Input)
			}
		}
	})
	maps.DeleteFunc(witnesses, func(w witness, _ *Input) bool { return known[w.reaction] })
	missed := map[reaction]bool{}
	for w := range witnesses {
		missed[w.reaction] = false
	}
	if err == nil && len(witnesses) > 0 {
		if err = s.removeRefusable(ctx, tx, witnesses, after); errors.Is(err, client.ErrOutOfRange) {
			witnesses, err = nil, nil
		}
	}
	for w := range witnesses {
		missed[w.reaction] = true
	}
	for r, isProven := range missed {
		if !isProven {
			delete(missed, r)
			s.logger.Warn("inputs of the rollout count as refused; if their reaction is new, send them again", "service", s.definition.Name,
				"reaction", r.String(), "from", from[r.Topic], "to", to[r.Topic])
		}
	}
	return missed, errors.Join(err, tx.Err(), ctx.Err())
}

// removeRefusable folds the witnesses' streams again in tx, and removes those that some state would have refused.
func (s *session) removeRefusable(ctx context.Context, tx *state.Tx, witnesses map[witness]*Input, after time.Time) error {
	d, byStream := s.definition, map[string][]witness{}
	for w := range witnesses {
		byStream[w.stream] = append(byStream[w.stream], w)
		d.Erase(tx, d.Topic, w.stream)
	}
	end := client.Offsets{d.Topic: tx.Folded()[d.Topic]}
	s.logger.Info("checking which reactions are new", "service", d.Name, "events", end.Events())
	return s.client.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		concerned := byStream[string(r.Key)]
		if concerned == nil {
			return nil
		}
		for _, w := range concerned {
			if in := witnesses[w]; in != nil && (r.Time.After(after) || !r.Time.Before(in.record.Time)) && !s.accepts(ctx, tx, w.stream, in) {
				delete(witnesses, w)
			}
		}
		if e, err := s.core.decode(&r); !e.Foreign && (err != nil || s.core.apply(tx, e) != nil) {
			for _, w := range concerned {
				delete(witnesses, w)
			}
		}
		return nil
	}})
}

// accepts reports whether an input would lead to events, both at its own time and now.
func (s *session) accepts(ctx context.Context, tx *state.Tx, stream string, in *Input) bool {
	in, _ = in.withRecorded().forStream(stream)
	return !slices.ContainsFunc([]time.Time{in.record.Time, s.now()}, func(at time.Time) bool {
		decision, err := s.core.decideOne(ctx, tx, stream, in, at)
		return err != nil || len(decision.Events) == 0
	})
}
