package client

import "encoding/json"

// The type and source of the event that Truncate and Erase append to a stream.
const (
	TruncatedType   = "stela.stream.truncated"
	TruncatedSource = "/stela"
)

// A Truncation is the data of an event of type TruncatedType. Any writer of the topic can append
// such an event without truncating anything; Stream.Start tells where a stream really starts.
type Truncation struct {
	Before int64 `json:"before"` // the first version that is kept
	Erase  bool  `json:"erase"`
}

// Truncation returns the truncation that the event announces, if it is such a marker.
func (e *Event) Truncation() (t Truncation, ok bool) {
	if e.Type != TruncatedType {
		return t, false
	}
	return parseTruncation(e.Source, e.Data)
}

// Truncation returns the truncation that the record announces, if it is such a marker.
func (r *Record) Truncation() (t Truncation, ok bool) {
	if kind, _ := r.LastHeader("ce_type"); string(kind) != TruncatedType {
		return t, false
	}
	source, _ := r.LastHeader("ce_source")
	return parseTruncation(string(source), r.Value)
}

func parseTruncation(source string, data []byte) (t Truncation, ok bool) {
	ok = source == TruncatedSource && json.Unmarshal(data, &t) == nil
	return t, ok
}

// Erased reports whether the event was erased. Reads of a whole topic still return such an event.
// It keeps its position, id, source, type and tags, and has no data.
func (e *Event) Erased() bool { return e.Data == nil && e.Extension("erased") == "true" }

// Erased reports whether the record is an erased event; see Event.Erased.
func (r *Record) Erased() bool {
	if r.Value != nil {
		return false
	}
	erased, _ := r.LastHeader("ce_erased")
	return string(erased) == "true"
}
