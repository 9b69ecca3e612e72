package framework

import (
	"bytes"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/jsonmembers"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// digestAttribute is on the first record of a decision, and has the digest of its input.
const digestAttribute = "causationdigest"

// ErrKeyReused says that a command has the id of an earlier one, but another body. It has had no effect. A route that
// returns this error responds with 422.
var ErrKeyReused error = web.NewProblem(http.StatusUnprocessableEntity,
	"a command with this Idempotency-Key and another body has already taken effect; send a new key only to run a second command")

// A fingerprint has the hashes of an input. All streams of the input share it, so that a large one is hashed once.
type fingerprint struct {
	once   sync.Once // guards the writes of both fields
	origin string    // of a record
	digest string    // "" if the id alone identifies the input
}

// fingerprint returns the hashes of a record or a command.
func (in *Input) fingerprint() *fingerprint {
	f := in.hashes
	if f == nil {
		f = &fingerprint{}
	}
	f.once.Do(func() {
		data, layout, command := in.Value, (*jsonmembers.Layout)(nil), in.layout
		if r, ok := in.Data.(routed); ok && in.record != nil {
			data, layout = in.record.Value, r.layout
		}
		if in.Topic != "" {
			f.origin = recordOrigin(&in.StoredEvent)
		}
		if data == nil && in.record == nil {
			if _, isBound := in.Data.(named); isBound { // The framework has made it, and it has no body.
				return
			}
			var err error
			if data, err = marshal(in.Data); err != nil { // It may have personal values in plaintext.
				return
			}
			if in.Topic == "" && in.Data != nil {
				command = jsonmembers.Of(reflect.TypeOf(in.Data))
			}
		}
		if in.ID != event.ExternalID(in.Topic, in.Partition, in.Offset) {
			f.digest = digests(layout.Digest, in.Type, data, command)
		}
	})
	return f
}

// digests returns the digest of an input's JSON. If the framework has encoded a command from a Go value, command is the
// layout of its type, and the digest without zero fields follows after a dot. That one stays the same when the type gets
// a field, and the first one is that of the same command from a client.
func digests(digest func(string, []byte) string, inputType string, data []byte, command *jsonmembers.Layout) string {
	whole := digest(inputType, data)
	if command != nil {
		if short := digest(inputType, command.WithoutZeros(data)); short != whole {
			return whole + "." + short
		}
	}
	return whole
}

// shareDigest reports whether two results of digests have one in common.
func shareDigest(a, b string) bool {
	others := strings.Split(b, ".")
	return slices.ContainsFunc(strings.Split(a, "."), func(digest string) bool { return slices.Contains(others, digest) })
}

// A recognition says whether a stream has had an input before.
type recognition struct {
	cause      state.Cause // under which the input is remembered
	remembered bool        // see causeOf
	digest     string      // to store with the cause, or ""
	isRepeat   bool        // the input has led to events
	isReused   bool        // it is a command whose id has led to events with another body
}

// recognize compares an input with the causes of a stream.
//
// The first input with an id is remembered under that id and its origin, with its digest beside it. Each further one
// has its digest in its origin. Version 0.7 knows no digests, but it thus keeps the causes apart when it folds them,
// and still finds the first one for any repeat.
func (c *Core) recognize(tx *state.Tx, stream string, in *Input) (r recognition) {
	if r.cause, r.remembered = c.causeOf(stream, in); !r.remembered {
		return r
	}
	if r.cause.Origin == commandOrigin || slices.Contains(c.definition.Inputs, in.Topic) {
		r.digest = in.fingerprint().digest
	}
	first, found := c.findCause(tx, r.cause, in)
	if !found {
		return r
	}
	switch stored := tx.CauseDigest(first); {
	case stored == "" || r.digest == "" || stored == r.digest:
		r.isRepeat = true
	case r.cause.Origin == commandOrigin:
		r.isRepeat = shareDigest(stored, r.digest) || shareDigest(stored, digests(jsonmembers.DigestWithoutStrings, in.Type, in.Value, in.layout))
		r.isReused = !r.isRepeat
	default:
		r.cause.Origin, r.digest = r.cause.Origin+"."+r.digest, ""
		_, r.isRepeat = c.findCause(tx, r.cause, in)
	}
	return r
}

// remember stores the cause of a decision in a draft's transaction, and adds its digest to the first of its records.
func (r *recognition) remember(tx *state.Tx, in *Input, records []client.Event) {
	// A handler that encrypts what its command does not mark may have taken that from any string. A hash would
	// confirm a guess of it after the person was forgotten.
	encrypts := func(e client.Event) bool { return bytes.Contains(e.Data, []byte(`{"$personal":`)) }
	if r.cause.Origin == commandOrigin && in.Value != nil && !jsonmembers.HasHidden(in.Value) && slices.ContainsFunc(records, encrypts) {
		r.digest = digests(jsonmembers.DigestWithoutStrings, in.Type, in.Value, in.layout)
	}
	if tx.PutCause(r.cause, records[0].Time); r.digest != "" {
		tx.SetCauseDigest(r.cause, r.digest)
		records[0].Extensions = append(records[0].Extensions, client.Attribute{Name: digestAttribute, Value: r.digest})
	}
}
