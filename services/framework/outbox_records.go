package framework

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// decodeOutboxRecord makes a record an event of its own entity. All other readers skip it like a truncation marker.
// So does the entity if the record has no changes.
func (c *Core) decodeOutboxRecord(e *event.StoredEvent, r *client.Record) {
	if e.Type, e.Data = outbox.Type, (removal{}); r.Topic != c.definition.Topic || !c.definition.isEntity || !outbox.IsRecord(r) {
		return
	}
	text := func(name string) string {
		value, _ := r.LastHeader(name)
		return string(value)
	}
	e.ID, e.Causation = text(event.HeaderID), text(event.HeaderCausation)
	e.Correlation, e.TraceParent = text(event.HeaderCorrelation), text(event.HeaderTraceParent)
	if at, err := time.Parse(time.RFC3339Nano, text(event.HeaderTime)); err == nil {
		e.Time = at.UTC()
	}
	e.Data, e.Value = unread(outbox.Type), r.Value // A reaction to the own topic skips what is unread.
}

// draftOutboxRecord returns the record with a decision's changes. Its id follows from the seed of the events' ids.
func (c *Core) draftOutboxRecord(in *Input, stream, seed string, changes []outbox.Change) (event.StoredEvent, error) {
	data, err := outbox.Encode(changes)
	e := c.draftEvent(in, stream, "", &encoded{name: outbox.Type, data: data})
	e.ID, e.Source = event.ID(c.definition.StoredName(), seed, -1), outbox.Source
	return e, err
}

// eraseStream is erase for the marker e. It lists the calls and timers that end with the stream among the rejected inputs.
func (c *Core) eraseStream(tx *state.Tx, e *event.StoredEvent) {
	effects := map[string]int{}
	if c.definition.isEntity {
		for entry := range outbox.OfStream(tx, e.Stream) {
			effects[entry.Effect]++
		}
		outbox.EraseLate(tx, e.Stream)
	}
	if c.erase(tx, e.Topic, e.Stream); len(effects) == 0 {
		return
	}
	outbox.Erase(tx, e.Stream)
	c.abandoned.Store(e.Stream, effects)
	tx.PutRejected(state.RejectedInput{
		Topic: e.Topic, Partition: -1, Offset: -1, Key: e.Stream, ID: RefusalErased, At: e.Time,
		Reason: fmt.Sprintf("the erasure of the stream has given up what was pending of %s", strings.ReplaceAll(strings.Join(slices.Sorted(maps.Keys(effects)), ", "), ":", " ")),
	})
}

// Version 0.6 skips the records of the outbox, so a state that it has folded may lack their rows. It rewrites the
// shape of every state that it opens. A shape with this member therefore proves that it has not opened this one.
const outboxMark = `,"foldsOutbox":true}`

// markShape adds the mark to the JSON of an entity's shape, and leaves any other shape as it is.
func markShape(shape string) string {
	if !strings.HasPrefix(shape, "{") {
		return shape
	}
	return strings.TrimSuffix(shape, "}") + outboxMark
}

func unmarkShape(stored string) (shape string, isMarked bool) {
	if shape, isMarked = strings.CutSuffix(stored, outboxMark); isMarked {
		shape += "}"
	}
	return shape, isMarked
}
