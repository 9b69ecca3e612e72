package framework

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// Backfill declares a decision that each existing stream takes once, such as the start of a timer that the stream's
// past decisions have not started. A stream counts as existing unless a release with this backfill has created it, so
// that includes the streams which older instances create during a rollout.
//
// The service goes through the streams in the background. A stream that gets an input first takes its backfills
// before that input, in the order of their declarations. The log records each one, also if handle does nothing or
// returns Refuse, so no crash, rebuild or other instance repeats it. After any other error handle runs again later,
// and the stream decides on nothing else until it has succeeded.
//
// The declaration can be deleted once Status.PendingBackfills is 0 on all instances. That ends the backfill for good,
// unless the release then has the declarations of an earlier one and so may be a rollback. A backfill that has not
// ended goes on when it is declared again. Another name is another backfill.
func Backfill[S any](c *Entity[S], name string, handle func(d *Decider, s S) error) {
	checkName("backfill", name, slices.ContainsFunc(c.backfills, func(b backfill) bool { return b.name == name }))
	b := backfill{name: name, id: outbox.BackfillID(name)}
	b.data = named{b.id, backfillHandler[S](handle)}
	c.backfills = append(c.backfills, b)
}

// A backfill is one such declaration, without its type. A stream has taken it once it has the cause with this id.
// Every release remembers causes, so that holds whichever one has folded the state.
type backfill struct {
	name, id string
	data     named
}

// input returns the backfill of one stream of a topic. Its correlation id is that stream's own, because a story
// follows the id, and the calls and timers that the handler starts pass it on.
func (b *backfill) input(topic, stream string) *Input {
	return &Input{
		Partition: -1, Offset: -1, Version: -1, Stream: stream, Type: b.id, ID: b.id,
		Correlation: event.StepID(topic, b.id, stream), Data: b.data,
	}
}

func (b *backfill) cause(stream string) state.Cause {
	return state.Cause{Stream: stream, ID: b.id, Origin: commandOrigin}
}

// backfillEnd returns the change that gives a backfill its record. It ends nothing, because no call or timer has this key.
func backfillEnd(id string) []outbox.Change {
	return []outbox.Change{{Op: outbox.End, Effect: id, Key: id}}
}

type backfillHandler[S any] func(d *Decider, s S) error

// decide runs the handler, unless the stream consists of records that other programs have written.
func (handle backfillHandler[S]) decide(d *Decider, s S, id string) (Decision, error) {
	isOwn := d.exists
	for range outbox.OfStream(d.tx, d.stream) {
		isOwn = true
		break
	}
	var err error
	if isOwn {
		err = handle(d, s)
	}
	decision, err := d.decision(err)
	if len(decision.changes) == 0 && len(decision.Events) == 0 {
		decision.changes = backfillEnd(id)
	}
	return decision, err
}

// pendingBackfills returns the inputs of the backfills that an existing stream has yet to take.
func (c *Core) pendingBackfills(tx *state.Tx, stream string) (inputs []*Input) {
	topic := c.definition.Topic
	for i := range c.definition.backfills {
		b := &c.definition.backfills[i]
		if c.hasEnded != nil && c.hasEnded(b.name) {
			continue
		}
		if _, isTaken := tx.Cause(b.cause(stream)); !isTaken && c.version(tx, topic, stream) >= 0 && !c.isErased(tx, topic, stream) {
			inputs = append(inputs, b.input(topic, stream))
		}
	}
	return inputs
}

// Backfills yields an input for each stream that has a pending backfill. Decide takes all of the stream's.
func (c *Core) Backfills(tx *state.Tx) iter.Seq[Input] {
	return func(yield func(Input) bool) {
		if len(c.definition.backfills) == 0 {
			return
		}
		for key := range versions.Scan(tx, c.definition.Topic) {
			if pending := c.pendingBackfills(tx, key[len(key)-1]); len(pending) > 0 && !yield(*pending[0]) {
				return
			}
		}
	}
}

// takenBackfills are the decisions that a draft has before those of its inputs.
type takenBackfills struct {
	inputs   []*Input
	verdicts []Verdict
}

// finishBackfills separates the verdicts of the backfills, which are the first inputs of a draft, from the others.
// If the draft creates its stream, it records that the stream needs no backfill.
func (c *Core) finishBackfills(draft *Draft, taken []*Input, now time.Time) error {
	draft.backfills = takenBackfills{taken, draft.Verdicts[:len(taken)]}
	draft.Verdicts = draft.Verdicts[len(taken):]
	for _, verdict := range draft.backfills.verdicts {
		draft.Backfilled += verdict.Events
	}
	if draft.Expected != client.ExpectNone || len(draft.Events) == 0 {
		return nil
	}
	for i := range c.definition.backfills {
		b := &c.definition.backfills[i]
		if i == 0 && lendRecord(draft, b.id) {
			continue
		}
		in := b.input(c.definition.Topic, draft.Stream)
		e, err := c.draftOutboxRecord(in, draft.Stream, draft.Stream+"\x00"+b.id, backfillEnd(b.id))
		e.Time = now.UTC()
		var wire client.Event
		if err == nil {
			wire, err = Encode(&e)
		}
		if err != nil {
			return fmt.Errorf("%s: record %s: %w", c.definition.Name, b.id, err)
		}
		wire.Extensions = append(wire.Extensions, client.Attribute{Name: originAttribute, Value: commandOrigin})
		draft.Events, draft.Backfilled = slices.Insert(draft.Events, 0, wire), draft.Backfilled+1
	}
	return nil
}

// lendRecord spares a new stream a record, if its first decision has one for calls and timers and also an event. The
// event keeps the cause of that decision, so the record is free to name another.
func lendRecord(draft *Draft, cause string) bool {
	first := draft.Verdicts[slices.IndexFunc(draft.Verdicts, func(v Verdict) bool { return v.Events > 0 })]
	record := &draft.Events[0]
	if record.Type != outbox.Type || first.Events == 1 {
		return false
	}
	for i := range record.Extensions {
		switch attribute := &record.Extensions[i]; attribute.Name {
		case causationAttribute:
			attribute.Value = cause
		case originAttribute:
			attribute.Value = commandOrigin
		}
	}
	if i := slices.IndexFunc(record.Extensions, func(a client.Attribute) bool { return a.Name == digestAttribute }); i >= 0 {
		draft.Events[1].Extensions = append(draft.Events[1].Extensions, record.Extensions[i])
		record.Extensions = slices.Delete(record.Extensions, i, i+1)
	}
	return true
}

// confirmBackfills returns errConflict if one of a draft's backfills has ended. The instance may have folded a stream of
// the release that has ended it before it has read that entry.
func (w *streamWriter) confirmBackfills(ctx context.Context, draft *Draft) error {
	if len(draft.backfills.inputs) == 0 {
		return nil
	}
	if err := w.shared.awaitEnd(ctx); err != nil {
		return err
	}
	for _, b := range w.definition.backfills {
		if w.shared.HasEnded(b.name) && slices.ContainsFunc(draft.backfills.inputs, func(in *Input) bool { return in.ID == b.id }) {
			return errConflict
		}
	}
	return nil
}

// reportBackfills counts the backfills of a draft that the log has stored, and returns the refused ones.
func (w *streamWriter) reportBackfills(draft *Draft) (rejected []state.RejectedInput) {
	for i, in := range draft.backfills.inputs {
		w.counts.backfills.Add(1)
		if reason := draft.backfills.verdicts[i].Refusal; reason != "" {
			in.Time = w.now().UTC()
			w.logger.Warn("input rejected", "service", w.definition.Name, "stream", draft.Stream, "type", in.Type, "reason", reason)
			rejected = append(rejected, w.core.rejection(in, reason))
		}
	}
	return rejected
}
