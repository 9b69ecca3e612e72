package state

import (
	"encoding/binary"
	"fmt"
	"iter"
	"time"

	"github.com/stela-db/stela/client"
)

// A Cause is an input that has led to events in a stream of the service's topic. Causes are derived
// from the log, but they are not part of the digest.
type Cause struct {
	Stream string
	ID     string
	// Origin tells apart inputs that have the same ID. A cause that was stored without an origin
	// stands for all inputs with its ID.
	Origin string
}

func (t *Tx) idKey(c Cause) []byte { return t.key(spaceCause, c.Stream, c.ID) }

// PutCause stores a cause and the time of its events. The first origin of an ID is stored in the
// value of the ID's key, so that the usual lookup is a single read.
func (t *Tx) PutCause(c Cause, at time.Time) {
	key := t.idKey(c)
	if _, origin, taken := t.cause(key); taken {
		if origin == c.Origin || origin == "" {
			return
		}
		key = appendPart(key, c.Origin)
	}
	t.set(key, append(binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(c.Origin)), uint64(at.UnixNano())), c.Origin...))
}

// Cause returns the time of a cause's events, and whether the cause is stored.
func (t *Tx) Cause(c Cause) (at time.Time, found bool) {
	at, origin, found := t.cause(t.idKey(c))
	if found && origin != c.Origin && origin != "" {
		if at, _, found = t.cause(appendPart(t.idKey(c), c.Origin)); !found {
			at, _, found = t.cause(appendPart(t.idKey(c), ""))
		}
	}
	return at, found
}

// digestKey sorts next to the keys of the cause's id. It has one part more than they can have.
func (t *Tx) digestKey(c Cause) []byte { return t.key(spaceCause, c.Stream, c.ID, c.Origin, "") }

// SetCauseDigest stores the digest of a cause's content. It has a key of its own, because version 0.7 would take
// anything that follows the time for a part of the origin.
func (t *Tx) SetCauseDigest(c Cause, digest string) { t.set(t.digestKey(c), []byte(digest)) }

// CauseDigest returns the digest of a cause's content, or "" if it was stored without one.
func (t *Tx) CauseDigest(c Cause) string {
	digest, _ := t.get(t.digestKey(c))
	return string(digest)
}

// HasCauseID reports whether the stream has a cause of any origin with this id.
func (t *Tx) HasCauseID(stream, id string) bool {
	_, _, found := t.cause(t.idKey(Cause{Stream: stream, ID: id}))
	return found
}

func (t *Tx) cause(key []byte) (at time.Time, origin string, found bool) {
	value, found := t.get(key)
	if !found {
		return time.Time{}, "", false
	}
	if len(value) < 8 {
		t.fail(fmt.Errorf("read cause %q from state database %s: %w", key, t.database.path, errKey))
		return time.Time{}, "", false
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(value))), string(value[8:]), true
}

// Causes yields all stored causes.
func (t *Tx) Causes() iter.Seq[Cause] {
	return func(yield func(Cause) bool) {
		for key, value := range t.scanSpace(spaceCause) {
			stream, rest, streamErr := parsePart(key[1:])
			id, rest, err := parsePart(rest)
			if _, rest, _ = parsePart(rest); len(rest) > 0 { // It is the key of a digest.
				continue
			}
			if streamErr != nil || err != nil || len(value) < 8 {
				t.fail(fmt.Errorf("read cause %q from state database %s: %w", key, t.database.path, errKey))
				return
			}
			if !yield(Cause{stream, id, string(value[8:])}) {
				return
			}
		}
	}
}

// SetCausesComplete records that the causes of a partition's events below next are stored.
func (t *Tx) SetCausesComplete(topic string, partition int32, next int64) {
	t.set(checkpointKey(spaceCausesComplete, topic, partition), binary.BigEndian.AppendUint64(nil, uint64(next)))
}

// CausesComplete returns the offsets below which all causes are stored. They are behind Folded if a
// release that stores no causes has folded events.
func (t *Tx) CausesComplete() client.Offsets { return t.checkpoints(spaceCausesComplete) }

// CausesCompleteAt is CausesComplete for one partition.
func (t *Tx) CausesCompleteAt(topic string, partition int32) int64 {
	return t.checkpoint(checkpointKey(spaceCausesComplete, topic, partition))
}

// HasCauses reports whether any cause is stored.
func (t *Tx) HasCauses() bool { return !t.isEmpty(spaceCause) }

// Watermarks returns how far a stream has read an input partition, in the framework's notation.
// Like causes, watermarks are derived from the log and are not part of the digest.
func (t *Tx) Watermarks(stream, partition string) string {
	text, _ := t.get(t.key(spaceWatermark, stream, partition))
	return string(text)
}

// SetWatermarks replaces them.
func (t *Tx) SetWatermarks(stream, partition, text string) {
	t.set(t.key(spaceWatermark, stream, partition), []byte(text))
}
