package recordline

import (
	"encoding/json"
	"fmt"
)

// An Effect is what the marker of a truncation has done to its stream. The marker itself cannot tell,
// because any writer can append such an event.
type Effect string

// The effects.
const (
	NoEffect Effect = "none"
	Hides    Effect = "truncate"
	Erases   Effect = "erase"
)

// A Marker is the data of an event that announces a truncation.
type Marker struct {
	Before int64 `json:"before"` // the first version that stays
	Erase  bool  `json:"erase"`
}

// Marker returns the truncation that a copied event announces.
func (r *Record) Marker() (Marker, bool) {
	if !r.IsCopy() || r.Key == nil || string(r.header("ce_type")) != "stela.stream.truncated" ||
		string(r.header("ce_source")) != "/stela" || len(r.header("ce_id")) == 0 {
		return Marker{}, false
	}
	var m Marker
	err := json.Unmarshal(r.Value, &m)
	return m, err == nil && m.Before > 0
}

// MayTruncate reports whether a record can have an effect. Besides a marker, that is an erased event with
// an id, because a restore erases events without adding a marker.
func (r *Record) MayTruncate() bool {
	_, ok := r.Marker()
	return ok || r.IsCopy() && r.Key != nil && r.IsErased() && len(r.header("ce_id")) > 0
}

// Before returns the first version that stays, of a record that truncates.
func (r *Record) Before() int64 {
	if m, ok := r.Marker(); ok {
		return m.Before
	}
	return r.Version + 1
}

// SetEffect describes a record that may truncate, at a version of a stream that begins at start and
// whose versions below erased are erased.
func (r *Record) SetEffect(version, start, erased int64) {
	m, ok := r.Marker()
	if !ok {
		if version+1 == erased {
			r.Version, r.Effect = version, Erases
		}
		return
	}
	switch r.Version = version; {
	case m.Before > min(version, start):
		r.Effect = NoEffect
	case m.Erase && m.Before <= erased:
		r.Effect = Erases
	default:
		r.Effect = Hides
	}
}

// AssumeEffect describes a marker whose line has no effect, as in the output of a Kafka consumer. It
// takes the input for the whole stream, with a number of earlier events. Such a marker may be forged,
// so it never erases.
func (r *Record) AssumeEffect(earlier int64) {
	if _, ok := r.Marker(); ok && r.Effect == "" {
		r.Version, r.Effect = earlier, Hides
	}
}

// Truncates reports whether a copy of the record has to truncate its stream.
func (r *Record) Truncates() bool { return r.Effect == Hides || r.Effect == Erases }

// CheckVersion returns an error if the record truncates, and must not at this version of the copy's stream.
func (r *Record) CheckVersion(version int64) error {
	if !r.Truncates() {
		return nil
	}
	if m, _ := r.Marker(); version != r.Version || m.Before > version {
		return fmt.Errorf(`the truncation of stream %.100q would hide other events than in the original; `+
			`copy the whole stream to a new topic with 'stela topic export' and 'import', or give the marker "effect":"none"`, r.Key)
	}
	return nil
}
