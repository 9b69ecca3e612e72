package framework

import (
	"time"
)

// StartAt makes a reaction get the records whose timestamps are at or after a time, even if the service has already read
// past them. The zero time selects all records. The first instance stores the start, so time.Now() means from the
// first deployment on. A later release can move the start back, but not forward.
//
// Without it, a reaction to a new topic starts at the oldest retained record, so an entity with calls needs it if
// that topic has records and the program is already deployed. One to a topic that the service already reads starts where
// the service is when the first instance with the reaction starts.
func (c *Entity[S]) StartAt(topic, eventType string, start time.Time) {
	if c.sources[topic][eventType] == nil {
		mistake("StartAt comes after the On for type %q of topic %s", eventType, topic)
	}
	c.starts[reaction{Topic: topic, Type: eventType}] = start.Round(0)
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
