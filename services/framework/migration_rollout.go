package framework

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// maxWitnesses bounds the inputs that are kept in memory to find new reactions.
const maxWitnesses = 10_000

// beginRollout returns the entry with which the first instance that declares reactions notes its start.
func beginRollout(l *checkpoints.Log, partitions int32, now time.Time) []checkpoints.Entry {
	var since *checkpoints.Checkpoint
	for partition := range partitions {
		if c, _ := l.Checkpoint(checkpoints.Track{Partition: partition}); c.Offsets != nil {
			since = new(cmp.Or(since, &c).Intersect(c))
		}
	}
	if since == nil || len(l.Reactions()) > 0 || l.Rollout() != nil {
		return nil
	}
	since.Parked = nil // The later checkpoints have those that are still parked.
	return []checkpoints.Entry{{Rollout: &checkpoints.Rollout{Since: since, After: now.Add(-time.Minute)}}}
}

// endRollout gives the reactions that the old instances have passed over checkpoints of their own, which go
// back to the rollout's start. Several new owners may do so at once.
func (m *migration) endRollout(ctx context.Context, t *term) error {
	current := m.shared.Rollout()
	if current == nil || current.Since == nil {
		return nil
	}
	var entries []checkpoints.Entry
	if err := m.topics.retry(ctx, m.topics.inputs(), func() (err error) {
		entries, err = m.rewindMissed(ctx, t, current.Since.Within(t.topicIDs, m.definition.Topic), current.After)
		return err
	}); err != nil {
		return err
	}
	return cmp.Or(m.shared.awaitPublished(ctx, entries), m.shared.awaitPublished(ctx, []checkpoints.Entry{{Rollout: &checkpoints.Rollout{}}}), m.shared.awaitEnd(ctx))
}

func (m *migration) rewindMissed(ctx context.Context, t *term, since checkpoints.Checkpoint, after time.Time) (entries []checkpoints.Entry, err error) {
	end, err := m.client.StableOffsets(ctx, m.topics.inputs()...)
	if err != nil {
		return nil, err
	}
	passed, rewound := progress.Min(end, nil), make([]checkpoints.Checkpoint, t.partitions)
	for partition := range t.partitions {
		c, _ := m.shared.logged(t, checkpoints.Track{Partition: partition})
		passed, rewound[partition] = progress.Max(passed, c.Offsets), c.Intersect(since)
	}
	missed, err := m.missedReactions(ctx, t, progress.Min(end, since.Offsets), progress.Min(end, passed), after)
	for r := range missed {
		m.logger.Info("a new reaction catches up on the inputs of the rollout", "service", m.definition.Name, "reaction", r.String())
		for partition := range t.partitions {
			entries = append(entries, checkpoints.Track{Partition: partition, Reaction: r}.Entry(rewound[partition]))
		}
		entries = append(entries, checkpoints.Entry{Reaction: &checkpoints.DeclaredReaction{Reaction: r, Added: true}})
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
func (m *migration) missedReactions(ctx context.Context, t *term, from, to client.Offsets, after time.Time) (map[reaction]bool, error) {
	if from.Includes(to) || m.definition.Erase == nil {
		return map[reaction]bool{}, nil
	}
	tx := m.core.database.Begin()
	defer tx.Discard()
	witnesses, known, tracked := map[witness]*Input{}, map[reaction]bool{}, m.shared.tracked()
	err := m.replayRouted(ctx, &term{}, lookBackFrom(from), to, func(in *routedInput) {
		r := in.reaction()
		known[r] = known[r] || m.core.effects(tx, in) > 0 || slices.Contains(tracked, r)
		if known[r] || progress.IsBelow(positionOf(in.record), from) || m.shared.isDroppedInput(in.record) || len(witnesses) >= maxWitnesses {
			return
		}
		for _, stream := range in.route.Streams {
			c, _ := m.shared.logged(t, checkpoints.Track{Partition: client.PartitionOf(stream, t.partitions)})
			if !c.Needs(positionOf(in.record)) && m.accepts(ctx, tx, stream, &in.Input) {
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
		if err = m.removeRefusable(ctx, tx, witnesses, after); errors.Is(err, client.ErrOutOfRange) {
			witnesses, err = nil, nil
		}
	}
	for w := range witnesses {
		missed[w.reaction] = true
	}
	for r, isProven := range missed {
		if !isProven {
			delete(missed, r)
			m.logger.Warn("inputs of the rollout count as refused; if their reaction is new, send them again", "service", m.definition.Name,
				"reaction", r.String(), "from", from[r.Topic], "to", to[r.Topic])
		}
	}
	return missed, errors.Join(err, tx.Err(), ctx.Err())
}

// removeRefusable folds the witnesses' streams again in tx, and removes those that some state would have refused.
func (m *migration) removeRefusable(ctx context.Context, tx *state.Tx, witnesses map[witness]*Input, after time.Time) error {
	d, byStream := m.definition, map[string][]witness{}
	for w := range witnesses {
		byStream[w.stream] = append(byStream[w.stream], w)
		d.Erase(tx, d.Topic, w.stream)
	}
	end := client.Offsets{d.Topic: tx.Folded()[d.Topic]}
	m.logger.Info("checking which reactions are new", "service", d.Name, "events", end.Events())
	return m.client.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		concerned := byStream[string(r.Key)]
		if concerned == nil {
			return nil
		}
		for _, w := range concerned {
			if in := witnesses[w]; in != nil && (r.Time.After(after) || !r.Time.Before(in.record.Time)) && !m.accepts(ctx, tx, w.stream, in) {
				delete(witnesses, w)
			}
		}
		if e, err := m.core.decode(&r); !e.Foreign && (err != nil || m.core.apply(tx, e) != nil) {
			for _, w := range concerned {
				delete(witnesses, w)
			}
		}
		return nil
	}})
}

// accepts reports whether an input would lead to events, both at its own time and now.
func (m *migration) accepts(ctx context.Context, tx *state.Tx, stream string, in *Input) bool {
	in, _ = in.forStream(stream)
	return !slices.ContainsFunc([]time.Time{in.record.Time, m.now()}, func(at time.Time) bool {
		decision, err := m.core.decideOne(ctx, tx, stream, in, at)
		return err != nil || len(decision.Events) == 0
	})
}
