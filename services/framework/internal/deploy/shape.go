package deploy

import (
	"encoding/json"
	"maps"
)

// Shape returns the text that a state stores about the declarations for which it was folded.
func (d Description) Shape() string {
	if d.Topic == "" || d.Rows == "" { // The Rows of a read model include its projections.
		return d.Rows
	}
	return Description{Name: d.Name, Topic: d.Topic, Version: d.Version, Rows: d.Rows, Events: d.Events, Calls: d.Calls, Timers: d.Timers}.encode()
}

// ParseShape returns what a stored shape says about its release.
func ParseShape(shape string) (d Description) {
	if json.Unmarshal([]byte(shape), &d) != nil {
		return parseRows(shape)
	}
	d.partial = true
	return d
}

// Fits reports whether a state with this shape equals one that d folds. The state checks its version itself.
func (d Description) Fits(shape string) bool {
	stored := ParseShape(shape)
	stored.Version = d.Version
	return shape == d.Rows || stored.Rows == d.Rows && d.refoldReason(stored) == ""
}

// refoldReason returns why a state of an earlier release is of no use to d, or "". A new event type is
// no reason, because the earlier release has parked its events.
func (d Description) refoldReason(old Description) string {
	if old.Rows != "" || !old.partial {
		switch {
		case old.Version != d.Version:
			return "the state has another version"
		case !maps.Equal(old.Calls, d.Calls) || !maps.Equal(old.Timers, d.Timers):
			return "the conditions are gone"
		case old.Rows != d.Rows:
			return "the declarations of the state have changed"
		}
	}
	for _, name := range names(old.Events) {
		if now, kept := d.Events[name]; !kept || !now.equal(old.Events[name]) {
			return "event " + name + " has changed"
		}
	}
	return ""
}
