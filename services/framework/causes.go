package framework

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/state"
)

// commandOrigin is the origin of every input that is not a record of an input topic.
const commandOrigin = "command"

// causeOf returns the cause under which an input is remembered, and false for an input without an id,
// which may take effect repeatedly.
func (c *Core) causeOf(stream string, in *Input) (state.Cause, bool) {
	if in.ID == "" {
		return state.Cause{}, false
	}
	cause := state.Cause{Stream: stream, ID: in.ID, Origin: commandOrigin}
	if n, ok := in.Data.(named); ok {
		if t, ok := n.value.(dueTimer); ok {
			return timerCause(stream, c.definition.firstNames.of(deploy.Timer, t.Declared), in.ID), true
		}
	}
	if slices.Contains(c.definition.Inputs, in.Topic) {
		cause.Origin = in.fingerprint().origin
	}
	return cause, true
}

// recordOrigin returns the origin of a record of an input topic, whose id is unique only within its stream. The
// hash keeps long and binary keys out of the event's attributes.
func recordOrigin(in *event.StoredEvent) string {
	if r, ok := in.Data.(routed); ok && r.origin != "" {
		return r.origin
	}
	origin := []byte(in.Topic + "/" + in.Stream)
	if in.ID == event.ExternalID(in.Topic, in.Partition, in.Offset) {
		// A recreated topic has other records at the same positions.
		origin = fmt.Appendf(origin, "/%d/%s", in.Time.UnixMilli(), in.Value)
	}
	sum := sha256.Sum256(origin)
	return hex.EncodeToString(sum[:8])
}

// findCause returns the cause under which an input's id has led to events, if it has. A release with or without Trust
// for its topic has remembered it under another id.
func (c *Core) findCause(tx *state.Tx, cause state.Cause, in *Input) (state.Cause, bool) {
	if _, found := tx.Cause(cause); found || in.record == nil || in.Foreign {
		return cause, found
	}
	cause.ID = c.otherID(in)
	_, found := tx.Cause(cause)
	return cause, found
}

// otherID returns the id that a record gets if Trust for its topic is added or removed.
func (c *Core) otherID(in *Input) string {
	if c.definition.sources[in.Topic] == nil {
		return untrustedID(&in.StoredEvent, in.ID)
	}
	if id, _ := in.record.LastHeader(event.HeaderID); strings.HasPrefix(in.Source, event.Source("")) {
		return string(id)
	}
	return in.ID
}

// rememberCause stores the cause and the watermarks of a record of the service's topic. The cause has taken effect
// even if the event is parked or dropped.
func (c *Core) rememberCause(tx *state.Tx, r *client.Record, e *event.StoredEvent) {
	if e.Topic != c.definition.Topic || e.Causation == "" || e.Foreign {
		return
	}
	origin, found := r.LastHeader("ce_" + originAttribute)
	storeWatermarks(tx, r, e.Stream)
	if !found && e.ID == event.StepID(c.definition.StoredName(), e.Type, e.Stream) {
		// A version up to 0.7 has recorded the outcome of a plain Effect, which has the id of the call's cause.
		return
	}
	if string(origin) == commandOrigin {
		c.rememberResult(tx, r, e)
	}
	cause := state.Cause{Stream: e.Stream, ID: e.Causation, Origin: string(origin)}
	tx.PutCause(cause, e.Time)
	if digest, found := r.LastHeader("ce_" + digestAttribute); found {
		tx.SetCauseDigest(cause, string(digest))
	}
}

// advanceCauses records that a partition's causes are complete up to its new checkpoint, if they
// were complete up to the old one. Otherwise the hole stays visible.
func advanceCauses(tx *state.Tx, topic string, partition int32, before, after int64) {
	if at := tx.CausesCompleteAt(topic, partition); at >= before && at < after {
		tx.SetCausesComplete(topic, partition, after)
	}
}

// completeCauses records that the causes are complete up to the offsets.
func (c *Core) completeCauses(tx *state.Tx, offsets client.Offsets) {
	for topic := range offsets {
		for partition, next := range offsets[topic] {
			advanceCauses(tx, topic, int32(partition), 0, next)
		}
	}
}

// isOwnAppend reports whether the folded events of a draft are the draft's own. The log takes an
// append for a repetition by its ids alone, so they may also be those of another instance that
// decided at another time, or on another input with the same id.
func (c *Core) isOwnAppend(draft *Draft) (bool, error) {
	tx := c.database.Begin()
	defer tx.Discard()
	for _, cause := range draft.causes {
		if at, found := tx.Cause(cause); !found || !at.Equal(draft.Events[0].Time) {
			return false, tx.Err()
		}
	}
	return true, tx.Err()
}
