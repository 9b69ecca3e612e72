// Package tags finds events by their types and tags, and checks the append conditions of dynamic
// consistency boundaries (https://dcb.events).
//
// In a topic with eventstore.tags, the leader hashes the type and the tags of each event and
// replicates the hashes in a command, because replicas never read batches. The index maps each hash
// to the offsets of its events, and a Matcher intersects these lists.
//
// A Condition is checked in two parts, so that a wide query cannot stall a shard. The goroutine of
// the request searches the index up to the high watermark. The sequencer then searches only the
// events after that, applied or proposed, which it keeps in a Tail.
package tags

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/cloudevents"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

const (
	// MaxTags bounds the tags of an indexed event and of a query's item.
	MaxTags = 16
	// MaxTagBytes bounds one tag.
	MaxTagBytes = 255
	// DefaultType is the type of a record that names none.
	DefaultType = "record"
)

// Describe returns the type of the event in a record, and its comma-separated tags. Filters and the
// index both use it, so a read and a condition always agree about an event. Of several headers with
// one name, the last counts.
func Describe(headers []record.Header, value []byte) (eventType, list string) {
	var typeHeader, tagsHeader, content []byte
	isData := false
	for _, h := range headers {
		switch key := h.Key; {
		case string(key) == "ce_type":
			typeHeader = h.Value
		case string(key) == "ce_tags":
			tagsHeader = h.Value
		case string(key) == "content-type":
			content = h.Value
		case string(key) == cloudevents.HeaderData:
			isData = len(h.Value) > 0
		}
	}
	if !isData && len(content) >= len(cloudevents.Structured) && cloudevents.MediaType(string(content)) == cloudevents.Structured {
		var event map[string]json.RawMessage // A struct would also match names in another case.
		if json.Unmarshal(value, &event) == nil && textOf(event["id"]) != "" {
			return cmp.Or(textOf(event["type"]), DefaultType), textOf(event["tags"])
		}
	}
	return cmp.Or(string(typeHeader), DefaultType), string(tagsHeader)
}

// textOf returns an attribute of a structured event as text. CloudEvents has no lists, but Kafka
// producers can store one, and its elements are surely meant as tags.
func textOf(value json.RawMessage) string {
	var text string
	var list []string
	switch {
	case json.Unmarshal(value, &text) == nil:
		return text
	case json.Unmarshal(value, &list) == nil:
		return strings.Join(list, ",")
	}
	return string(value)
}

// split yields the tags of a list.
func split(list string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for tag := range strings.SplitSeq(list, ",") {
			if tag = strings.TrimSpace(tag); tag != "" && !yield(tag) {
				return
			}
		}
	}
}

// The first byte of what is hashed keeps a type apart from a tag of the same name. The hashes are
// on disk, so these values never change.
const (
	ofTag      = 't'
	ofType     = 'y'
	ofIdentity = 'i'
)

func hash(kind byte, text string) index.TagHash {
	sum := sha256.Sum256(append(append(make([]byte, 0, 1+MaxTagBytes), kind), text...))
	return index.TagHash(sum[:len(index.TagHash{})])
}

// AppendHashes appends the hashes of a record's type and tags, or fails if these exceed a limit.
func AppendHashes(dst []index.TagHash, r *record.Record) ([]index.TagHash, error) {
	eventType, list := Describe(r.Headers, r.Value)
	dst = append(slices.Grow(dst, 4), hash(ofType, eventType))
	count := 0
	for tag := range split(list) {
		if count++; count > MaxTags {
			return nil, fmt.Errorf("more than %d tags", MaxTags)
		}
		if len(tag) > MaxTagBytes {
			return nil, fmt.Errorf("tag of %d bytes, limit %d", len(tag), MaxTagBytes)
		}
		dst = append(dst, hash(ofTag, tag))
	}
	return dst, nil
}
