package framework

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/inputs"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/framework/internal/routing"
	"github.com/stela-db/stela/services/state"
)

// An input topic is aligned if each of its partitions concerns only the entity's partition of the same number. It must
// be routed by key, have as many partitions, and be an event store, since producers may put a key anywhere in
// other topics. A divided instance fetches only its own partitions of such a topic.

// isShared reports whether a term may leave inputs to other instances without decoding them.
func (l *inputLoop) isShared(t *term) bool {
	return l.definition.divided && l.routes.AreStored() && len(t.owned) < int(t.partitions)
}

// readShare reads a term's inputs without the partitions that it can skip, until ctx ends.
func (l *inputLoop) readShare(ctx context.Context, t *term) error {
	aligned, err := l.alignedTopics(ctx, t, l.topics.inputs())
	if err != nil {
		return err
	}
	if len(aligned) == 0 {
		return l.read(ctx, t, t.inputs.Checkpoints())
	}
	skipped, err := l.skippable(t, aligned)
	if err != nil {
		return err
	}
	t.aligned.Store(&alignedInputs{skipped: skipped})
	from := t.aligned.Load().with(t.inputs.Checkpoints(), unfetched)
	ctx, fail := context.WithCancelCause(ctx)
	var wait sync.WaitGroup
	wait.Go(func() { fail(l.read(ctx, t, from)) })
	if err = l.followOwners(ctx, t, aligned, skipped); err == nil {
		t.aligned.Store(nil)
		err = l.read(ctx, t, progress.Combine(from, t.inputs.Checkpoints(), func(first, at int64) int64 {
			if first == unfetched {
				return at
			}
			return unfetched
		}))
	}
	fail(err)
	wait.Wait()
	return context.Cause(ctx)
}

// fixedRules returns the reactions whose rules give the streams of all inputs that the log had before the call.
func (l *inputLoop) fixedRules(ctx context.Context, t *term) (map[string]routing.Rule, error) {
	if !l.isShared(t) {
		return nil, nil
	}
	return l.routes.FixedRules(ctx)
}

// isOthers reports whether a rule sends a record to a stream of another instance. Any doubt is left to the full decoding.
func (l *inputLoop) isOthers(t *term, r *client.Record, rules map[string]routing.Rule, choosers map[routing.Rule]routing.Chooser) bool {
	if len(rules) == 0 {
		return false
	}
	eventType, _ := r.LastHeader(event.HeaderType)
	source, _ := r.LastHeader(event.HeaderSource)
	rule, fixed := rules[l.core.names[reaction{Topic: r.Topic, Type: string(eventType)}]]
	trusted := l.definition.trusted[r.Topic]
	if !fixed || inputs.IsStructured(r) || string(eventType) == client.TruncatedType || trusted != nil && string(source) != event.Source(trusted.writer) {
		return false
	}
	if choosers[rule] == nil {
		choosers[rule] = rule.Chooser()
	}
	stream, err := choosers[rule](string(r.Key), r.Value)
	return err == nil && !t.owns(stream)
}

// alignedTopics returns the input topics that are aligned for all inputs that the log had before the call.
func (l *inputLoop) alignedTopics(ctx context.Context, t *term, among []string) ([]string, error) {
	rules, err := l.fixedRules(ctx, t)
	read := t.inputs.Checkpoints()
	return slices.DeleteFunc(slices.Clone(among), func(topic string) bool {
		for r, name := range l.core.names {
			if r.Topic == topic && !rules[name].Key {
				return true
			}
		}
		return len(read[topic]) != int(t.partitions) || !l.isEventStore(ctx, topic)
	}), err
}

func (l *inputLoop) isEventStore(ctx context.Context, topic string) bool {
	if _, known := l.eventStores[topic]; !known {
		ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
		defer cancel()
		if err := l.probeReplay(ctx, topic); err == nil || ctx.Err() == nil && errors.As(err, new(*client.StatusError)) {
			l.eventStores[topic] = err == nil
		}
	}
	return l.eventStores[topic]
}

// An inputPartition is one partition of an input topic.
type inputPartition struct {
	topic  string
	number int32
}

// skippable returns the partitions of aligned topics that a term need not fetch. It must see the erasures in any
// partition from which the database has a parked or rejected input.
func (l *inputLoop) skippable(t *term, aligned []string) (skipped []inputPartition, err error) {
	parked, err := l.core.lot.InputPositions()
	tx := l.core.database.Begin()
	defer tx.Discard()
	for _, topic := range aligned {
		for p := range t.partitions {
			isHere := func(at state.RecordPosition) bool { return at.Topic == topic && at.Partition == p }
			if !t.owned[p] && !tx.HasRejectedIn(topic, p) && !slices.ContainsFunc(parked, isHere) {
				skipped = append(skipped, inputPartition{topic, p})
			}
		}
	}
	return skipped, errors.Join(err, tx.Err())
}

// followOwners moves a term's position in the skipped partitions along with their owners' checkpoints, because every
// checkpoint names all input partitions. It returns nil once one of them has to be fetched after all.
func (l *inputLoop) followOwners(ctx context.Context, t *term, aligned []string, skipped []inputPartition) error {
	for {
		if sleep.For(ctx, publishPeriod/2) != nil {
			return context.Cause(ctx)
		}
		decided := slices.Repeat([]int64{math.MaxInt64}, len(skipped))
		for _, r := range l.shared.tracked() {
			for i, p := range skipped {
				// A parked input may have no key, and then get any stream from a later release.
				if c, _ := l.shared.logged(t, checkpoints.Track{Partition: p.number, Reaction: r}); r.Topic == "" || r.Topic == p.topic {
					decided[i] = min(decided[i], c.Resume(nil).Offset(p.topic, p.number))
				}
			}
		}
		still, err := l.alignedTopics(ctx, t, aligned) // It follows the checkpoints, and so covers their inputs.
		if err != nil || len(still) < len(aligned) {
			return err
		}
		allowed, err := l.skippable(t, aligned)
		if err != nil || slices.ContainsFunc(skipped, func(p inputPartition) bool { return !slices.Contains(allowed, p) }) {
			return err
		}
		for i, p := range skipped {
			t.inputs.Pass(p.topic, p.number, decided[i])
		}
		limited, cancel := context.WithTimeout(ctx, monitorTimeout)
		if end, err := l.client.EndOffsets(limited, aligned...); err == nil { // The monitor reports a log that does not respond.
			t.aligned.Store(&alignedInputs{skipped, end})
		}
		cancel()
	}
}

// alignedInputs is what a term knows of its aligned topics.
type alignedInputs struct {
	skipped []inputPartition
	end     client.Offsets // of those topics, a moment ago
}

// with returns offsets with a value in place of the skipped partitions. a may be nil.
func (a *alignedInputs) with(offsets client.Offsets, value int64) client.Offsets {
	if a != nil {
		for _, p := range a.skipped {
			offsets.Set(p.topic, p.number, value)
		}
	}
	return offsets
}

// processed returns the offsets below which no input waits for this term.
func (t *term) processed() client.Offsets {
	return t.aligned.Load().with(t.inputs.Checkpoints(), math.MaxInt64)
}

// expectedOf returns the offsets that the owner of another partition should soon reach.
func (t *term) expectedOf(partition int32) client.Offsets {
	expected := t.inputs.Checkpoints()
	if a := t.aligned.Load(); a != nil {
		maps.Copy(expected, progress.Min(a.end, nil))
		for topic := range a.end {
			expected.Set(topic, partition, a.end.Offset(topic, partition))
		}
	}
	return expected
}
