package framework

import (
	"cmp"
	"context"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// lookBack is the number of decided inputs per partition that can reveal a changed choice of streams.
const lookBack = 4096

func lookBackFrom(offsets client.Offsets) client.Offsets {
	return progress.Combine(offsets, nil, func(offset, _ int64) int64 { return max(0, offset-lookBack) })
}

// movedInputs have taken effect in other streams than they get now. That happens if an earlier release has
// stored no routes, or if they were lost. Only the service's own events still tell.
type movedInputs struct {
	streams map[state.Cause][]string // by a cause without its stream
	end     client.Offsets           // all of them are below it; nil if there are none
}

func (m *movedInputs) has(c *Core, in *Input) bool {
	return len(m.streams) > 0 && in.record != nil && progress.IsBelow(positionOf(in.record), m.end) &&
		slices.ContainsFunc(c.possibleCauses(in), func(cause state.Cause) bool { return m.streams[cause] != nil })
}

// possibleCauses returns all causes, without a stream, under which some release may remember an input.
func (c *Core) possibleCauses(in *Input) []state.Cause {
	cause, remembered := c.causeOf("", in)
	if !remembered {
		return nil
	}
	other := c.otherID(in)
	return []state.Cause{cause, {ID: cause.ID}, {ID: other, Origin: cause.Origin}, {ID: other}}
}

// effects returns the number of an input's streams in which it has taken effect.
func (c *Core) effects(tx *state.Tx, in *routedInput) (count int) {
	cause, _ := c.causeOf("", &in.Input)
	for _, cause.Stream = range in.route.Streams {
		if _, found := c.findCause(tx, cause, &in.Input); found {
			count++
		}
	}
	return count
}

// reconcile prepares a term that takes over from instances that did not share its routes.
func (m *migration) reconcile(ctx context.Context, t *term, local, end client.Offsets) error {
	foreign, lowest, from := checkpoints.Tracks{}, map[reaction]checkpoints.Checkpoint{}, end.Clone()
	for _, r := range m.shared.tracked() {
		for partition := range t.partitions {
			of := checkpoints.Track{Partition: partition, Reaction: r}
			c, _ := m.shared.logged(t, of)
			if t.routesID != "" && c.RoutesID == t.routesID && !c.Moved {
				continue
			}
			foreign[of] = c
			low, found := lowest[r]
			if !found {
				low = c
			}
			lowest[r] = low.Intersect(c)
			if !of.IsAdded() {
				c = c.Advance(local, nil)
			}
			maps.Copy(from, progress.Min(of.Restrict(from), c.Resume(nil)))
		}
	}
	maps.DeleteFunc(foreign, func(of checkpoints.Track, c checkpoints.Checkpoint) bool {
		return lowest[of.Reaction].Offsets.Includes(c.Offsets) && slices.Equal(lowest[of.Reaction].Parked, c.Parked)
	})
	if len(foreign) > 0 {
		from = lookBackFrom(from)
	}
	if err := m.core.includeUnrouted(from); err != nil {
		return err
	}
	var moved map[state.Cause][]string
	err := m.topics.retry(ctx, m.topics.inputs(), func() (err error) { moved, err = m.findMoved(ctx, t, from, end); return err })
	if err != nil || len(moved) == 0 {
		return err
	}
	t.moved = movedInputs{moved, end}
	m.logger.Warn("inputs have taken effect in other streams than this release chooses, and stay there", "service", m.definition.Name, "inputs", len(t.moved.streams))
	// An input that one partition still needs may now belong to a partition that has passed it. Going back
	// can repeat an earlier release's refusals, so it is done only after a change.
	var entries []checkpoints.Entry
	for of := range foreign {
		if entries = append(entries, of.Entry(lowest[of.Reaction])); t.owned[of.Partition] {
			t.checkpoints[of] = lowest[of.Reaction]
		}
	}
	return m.shared.awaitPublished(ctx, entries)
}

// findMoved searches a range of inputs. Causes are sorted by stream, so it has to scan all of them.
func (m *migration) findMoved(ctx context.Context, t *term, from, end client.Offsets) (map[state.Cause][]string, error) {
	tx := m.core.database.Begin()
	defer tx.Discard()
	if from.Includes(end) || !tx.HasCauses() {
		return nil, tx.Err()
	}
	stable, err := m.client.StableOffsets(ctx, m.topics.inputs()...) // A replay would wait for open transactions.
	if err != nil {
		return nil, err
	}
	end = progress.Min(end, stable)
	from = progress.Min(from, end)
	m.logger.Info("comparing the inputs with earlier decisions", "service", m.definition.Name, "inputs", end.Events()-from.Events())
	seed, open := maphash.MakeSeed(), map[uint64]struct{}{} // Hashes keep a large backlog small.
	err = m.replayRouted(ctx, t, from, end, func(in *routedInput) {
		if in.reason != "" || m.core.effects(tx, in) < len(in.route.Streams) {
			open[maphash.String(seed, in.ID)], open[maphash.String(seed, m.core.otherID(&in.Input))] = struct{}{}, struct{}{}
		}
	})
	if err != nil || len(open) == 0 {
		return nil, cmp.Or(err, tx.Err())
	}
	candidates, moved := map[state.Cause][]string{}, map[state.Cause][]string{}
	for cause := range tx.Causes() {
		if _, found := open[maphash.String(seed, cause.ID)]; found {
			key := state.Cause{ID: cause.ID, Origin: cause.Origin}
			candidates[key] = append(candidates[key], cause.Stream)
		}
	}
	// A writer may give one id to several records, such as a debit and its credit, so an effect does not
	// count if any record explains it.
	explain := func(in *routedInput) {
		for _, cause := range m.core.possibleCauses(&in.Input) {
			streams := slices.Concat(moved[cause], candidates[cause])
			delete(candidates, cause)
			moved[cause] = slices.DeleteFunc(streams, func(stream string) bool { return slices.Contains(in.route.Streams, stream) })
			if len(moved[cause]) == 0 {
				delete(moved, cause)
			}
		}
	}
	if len(candidates) > 0 {
		err = m.replayRouted(ctx, t, from, end, explain)
	}
	if clear(candidates); err == nil && len(moved) > 0 {
		err = m.replayRouted(ctx, t, nil, from, explain)
	}
	return moved, cmp.Or(err, tx.Err())
}

// replayRouted visits the retained inputs of a range that have a reaction, with the streams that they get.
func (m *migration) replayRouted(ctx context.Context, t *term, from, to client.Offsets, visit func(*routedInput)) error {
	start, err := m.client.StartOffsets(ctx, m.topics.inputs()...)
	if err != nil {
		return err
	}
	route, inputs := m.routes.newRouter(), []routedInput(nil)
	flush := func() (err error) {
		if t.topicIDs != nil { // Before the first term, only this release's choices are of interest.
			err = route(ctx, inputs)
		}
		for i := range inputs {
			visit(&inputs[i])
		}
		inputs = inputs[:0]
		return err
	}
	from = progress.Min(to, progress.Max(start, from))
	err = m.client.Replay(ctx, client.ReplayRequest{From: from, To: to, Visit: func(r client.Record) error {
		if r.Marker || m.core.ignores(&r) {
			return nil
		}
		if in := m.core.propose(&r, t.topicIDs[r.Topic]); in.route.Record != nil {
			inputs = append(inputs, in)
		}
		if len(inputs) < maxOpenInputs {
			return nil
		}
		return flush()
	}})
	if err != nil {
		return err
	}
	return flush()
}

// includeUnrouted lowers offsets to the parked inputs that wait for a stream without a route.
func (c *Core) includeUnrouted(from client.Offsets) error {
	tx := c.database.Begin()
	defer tx.Discard()
	for queue := range tx.ParkedStreams(state.ParkedInputs) {
		for p := range tx.Parked(state.ParkedInputs, queue) {
			if queue.Topic != p.Topic && p.Streams == nil && progress.IsBelow(p.RecordPosition, from) {
				from.Set(p.Topic, p.Partition, p.Offset)
			}
		}
	}
	return tx.Err()
}
