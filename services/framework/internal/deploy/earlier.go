package deploy

import (
	"maps"
	"slices"
	"strings"
)

// Version 0.4 of the framework records no descriptions. It leaves the members of each event type in
// the checkpoint topic, and Description.Rows as the shape in its directory.

// parseRows returns the names in Description.Rows.
func parseRows(rows string) Description {
	d := Description{Rows: rows, Calls: map[string]bool{}, Timers: map[string]bool{}, partial: true}
	for line := range strings.Lines(rows) {
		switch words := append(strings.Fields(line), "", "", ""); words[0] {
		case "entity":
			d.Name = words[1]
		case "call":
			d.Calls[words[1]] = words[2] == "false"
		case "timer":
			d.Timers[words[1]] = false
		}
	}
	return d
}

// Earlier pieces together the description of a release that has recorded none, from its topic, its
// event types and the shape in its directory. Each may be unknown, and is then taken to be unchanged.
func Earlier(now Description, topic string, events map[string]Members, shape string) Description {
	d := ParseShape(shape)
	if d.Topic != "" { // This version has written the shape, but could not write to the checkpoint topic.
		return d
	}
	d.Topic, d.Version, d.Events = topic, now.Version, map[string]Event{}
	if len(events) == 0 {
		return d
	}
	isUnchanged := true
	for name, e := range now.Events {
		if e.Custom { // Such a type was not recorded.
			d.Events[name] = e
		} else if !has(events, name) {
			isUnchanged = false
		}
	}
	for name, members := range events {
		if !has(d.Events, name) {
			d.Events[name] = Event{Members: members}
		}
	}
	if isUnchanged { // The records outlive their types, so the others may have been removed long ago.
		maps.DeleteFunc(d.Events, func(name string, _ Event) bool { return !has(now.Events, name) })
	}
	return d
}

// FoldsAsEver reports whether all releases are known to have had the event types of the new one. Only
// then can it keep a state of version 0.4, whose shape leaves them out.
func (c Component) FoldsAsEver() bool {
	return len(c.Past) > 0 && !slices.ContainsFunc(c.Past, func(old Description) bool {
		return len(old.Events) == 0 || c.Release.refoldReason(old) != ""
	})
}
