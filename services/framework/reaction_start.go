package framework

import (
	"time"
)

// StartAt makes a reaction get the records whose timestamps are at or after a time, even if the service has already read
// past them. The zero time selects all records. The first instance stores the start, so time.Now() means from the
// first deployment on. A later release can move the start back, but not forward.
//
// A new reaction needs it if its topic has records, and the release is rejected without it. Only a reaction to an
// entity of the same program that this one already reads does without. It starts where the service is when the first
// instance with the reaction starts. For the reaction of OnForeign, the type is "".
func (c *Entity[S]) StartAt(topic, eventType string, start time.Time) {
	hasOn := c.sources[topic][eventType] != nil
	hasOnForeign := eventType == "" && c.trusted[topic] != nil && c.trusted[topic].foreign != nil
	if !hasOn && !hasOnForeign {
		mistake("StartAt comes after the On for type %q of topic %s", eventType, topic)
	}
	if hasOn {
		c.starts[reaction{Topic: topic, Type: eventType}] = start.Round(0)
	}
	if hasOnForeign {
		c.starts[reaction{Topic: topic, Foreign: true}] = start.Round(0)
	}
}

// withEarlier returns a reaction, followed by those that catch up on the time before its start.
func (d *Definition) withEarlier(r reaction) []reaction {
	all := []reaction{r}
	for start, found := d.starts[r]; found; {
		earlier := r.Before(start)
		start, found = d.starts[earlier]
		if found {
			all = append(all, earlier)
		}
	}
	return all
}

// assignStart gives an input to the reaction whose time it is in, and reports whether there is one.
func (d *Definition) assignStart(in *Input, at time.Time) bool {
	for start, found := d.starts[in.reaction()]; found && at.Before(start); {
		in.before = start
		if start, found = d.starts[in.reaction()]; !found {
			in.before = time.Time{}
			return false
		}
	}
	return true
}
