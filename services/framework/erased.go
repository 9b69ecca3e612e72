package framework

import (
	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// RefusalErased is the reason why every input is refused for a stream with erased events. Its state
// and causes cannot be rebuilt, so a decision could repeat a payment or contradict another instance.
const RefusalErased = "stream-erased"

// erasedStreams has a row for each stream that is no longer folded, by topic and key.
var erasedStreams = state.NewTable[struct{}]("stela.erased")

// A removal is the Data of a truncation marker, of an erased event, or of the start record of another
// entity's call. The functions of a Definition never get one.
type removal struct {
	// erased says that events of the stream were erased. A running instance learns that from the
	// marker and a rebuild from the first erased event, and both must end with the same rows.
	erased bool
}

func (removal) EventType() string { return client.TruncatedType }

// removalOf reports whether a record was erased, or is a marker that no On or Project asks for.
func (d *Definition) removalOf(r *client.Record) (removal, bool) {
	if r.Erased() {
		return removal{erased: true}, true
	}
	marker, ok := r.Truncation()
	return removal{erased: marker.Erase && marker.Before > 0}, ok && d.sources[r.Topic][client.TruncatedType] == nil
}

func isRemoval(e *event.StoredEvent) bool {
	_, ok := e.Data.(removal)
	return ok
}

// streamFor is Definition.streamOf, but skips removals.
func (d *Definition) streamFor(in event.StoredEvent) string {
	if isRemoval(&in) {
		return ""
	}
	return d.streamOf(in)
}

// endsStream reports whether an event of a folded topic is a removal after which its stream is no
// longer folded.
func (d *Definition) endsStream(e *event.StoredEvent) bool {
	r, _ := e.Data.(removal)
	return r.erased && e.Stream != "" && (e.Topic == d.Topic || d.Erase != nil && d.sources.leavesErasure(e.Topic))
}

// IsErased reports whether a stream is no longer folded because events of it were erased.
func IsErased(tx *state.Tx, topic, stream string) bool {
	_, erased := erasedStreams.Get(tx, topic, stream)
	return erased
}

func (c *Core) isErased(tx *state.Tx, topic, stream string) bool {
	return c.anyErased.Load() && IsErased(tx, topic, stream)
}

// erase ends a stream, and lets the definition remove its rows.
func (c *Core) erase(tx *state.Tx, topic, stream string) {
	c.anyErased.Store(true)
	erasedStreams.Put(tx, struct{}{}, topic, stream)
	if topic == c.definition.Topic {
		tx.EraseRejected(state.RecordPosition{Topic: topic, Partition: -1, Offset: -1}, stream)
	}
	if c.definition.Erase != nil {
		c.definition.Erase(tx, topic, stream)
	}
}

// unparkAll removes the parked events of a stream and returns their number.
// mayCall reports whether the pending calls of a stream may be made. Parked or erased events may
// have changed what is pending.
func (c *Core) mayCall(stream string) bool {
	if parked, err := c.isParked(stream); parked || err != nil {
		return false
	}
	if !c.anyErased.Load() {
		return true
	}
	tx := c.database.Begin()
	defer tx.Discard()
	return !c.isErased(tx, c.definition.Topic, stream) && tx.Err() == nil
}
