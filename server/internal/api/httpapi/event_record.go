package httpapi

import (
	"strings"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// prefersRecords reports whether a read asks for the records of its events, and confirms that in the response.
// Unlike a parameter, a preference (RFC 7240) is ignored by the nodes of earlier releases.
func prefersRecords(r *httpserver.Request) bool {
	r.HTTP.Response.Header.Add("Vary", "Prefer")
	applied := prefers(r, "records")
	if applied {
		r.SetHeader("Preference-Applied", "records")
	}
	return applied
}

// prefers reports whether a request has a preference (RFC 7240).
func prefers(r *httpserver.Request, wanted string) bool {
	for preference := range strings.SplitSeq(r.Header("Prefer"), ",") {
		if strings.EqualFold(strings.TrimSpace(preference), wanted) {
			return true
		}
	}
	return false
}

// addRecord adds the record to the event at the end of b. As the last member, it overrides one that a producer wrote.
func addRecord(b, key []byte, e *broker.StreamEvent) []byte {
	line := lineOf(&subscription.Event{StoredEvent: *e, Key: key})
	if _, isMarker := line.Marker(); isMarker {
		// A read leaves out the hidden events, so in a copy the marker would hide others.
		line.Version, line.Effect = e.Version, recordline.NoEffect
	}
	return append(line.Append(append(b[:len(b)-1], `,"@record":`...)), '}')
}
