package streams

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"

	"github.com/cespare/xxhash/v2"

	"github.com/stela-db/stela/log/record"
)

// Headers of records on event-store topics.
const (
	// HeaderEventID and HeaderSource identify a CloudEvent in binary mode. In structured mode, id and source are in the value.
	HeaderEventID = "ce_id"
	HeaderSource  = "ce_source"
	// HeaderExpected names the version at which a record expects its stream.
	HeaderExpected = "es-expected-version"

	headerType        = "ce_type"
	headerContentType = "content-type"
	structuredEvent   = "application/cloudevents+json"
)

// An EventID is the first half of the SHA-256 of an event's id; zero when the record has none. Events of two sources may
// have the same id, so the index keeps it with the source mixed in. Events from a conversion or from before
// feature level 6 have the plain one there, and their source is read from the record.
type EventID [16]byte

func hashEventID(id []byte) EventID {
	if len(id) == 0 {
		return EventID{}
	}
	sum := sha256.Sum256(id)
	return EventID(sum[:len(EventID{})])
}

// withSource mixes a source into the last eight bytes. The result differs from the plain id.
func (id EventID) withSource(source sourceHash) EventID {
	if id != (EventID{}) {
		binary.LittleEndian.PutUint64(id[8:], binary.LittleEndian.Uint64(id[8:])^uint64(source))
	}
	return id
}

// A sourceHash stands for an event's source; zero when it was not read yet. It is part of the data format.
type sourceHash uint64

func hashSource(source []byte) sourceHash { return sourceHash(xxhash.Sum64(source) | 1) }

// A contentHash stands for a record's type and value. Only the leader's memory has it.
type contentHash uint64

func hashContent(r *record.Record) contentHash {
	const odd = 0x9e3779b97f4a7c15 // It keeps a type and a value apart if they change places.
	eventType, _ := r.Header(headerType)
	hash := xxhash.Sum64(eventType) * odd
	if r.Value != nil {
		hash ^= xxhash.Sum64(r.Value)
	}
	return contentHash(hash)
}

// A digest is what a comparison of two events needs besides their ids. It is zero until the record was read.
type digest struct {
	source  sourceHash
	content contentHash
}

// digestOf returns the digest of a stored record.
func digestOf(r *record.Record) digest {
	_, source := EventIdentity(r)
	return digest{hashSource(source), hashContent(r)}
}

// EventIdentity returns id and source of the CloudEvent in a record, empty when it has none.
func EventIdentity(r *record.Record) (id, source []byte) {
	id, ok := r.Header(HeaderEventID)
	if !ok && isStructured(r) {
		var event struct {
			ID     string `json:"id"`
			Source string `json:"source"`
		}
		if json.Unmarshal(r.Value, &event) == nil {
			return []byte(event.ID), []byte(event.Source)
		}
	}
	source, _ = r.Header(HeaderSource)
	return id, source
}

// isStructured reports whether the record's value is a whole CloudEvent.
func isStructured(r *record.Record) bool {
	kind, ok := r.Header(headerContentType)
	if !ok || len(kind) < len(structuredEvent) || !bytes.EqualFold(kind[:len(structuredEvent)], []byte(structuredEvent)) {
		return false
	}
	parameters := bytes.TrimLeft(kind[len(structuredEvent):], " \t")
	return len(parameters) == 0 || parameters[0] == ';'
}
