package framework

import (
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/deploy"
)

// StartAt makes a reaction get the records whose timestamps are at or after a time, even if the service has already read
// past them. The zero time selects all records. The first instance stores the start, so time.Now() means from the
// first deployment on. A later release can move the start back, but not forward.
//
// Without it, a reaction to a new topic starts at the oldest retained record. One to a topic that the
// service already reads starts where the service is when the first instance with the reaction starts.
func (c *Entity[S]) StartAt(topic, eventType string, start time.Time) {
	if c.sources[topic][eventType] == nil {
		mistake("StartAt comes after the On for type %q of topic %s", eventType, topic)
	}
	c.starts[reaction{Topic: topic, Type: eventType}] = start.Round(0)
}

// storedStarts returns the starts that count, given the log. Streams and checkpoints cannot go back, so the records between an
// earlier StartAt and the stored start get a reaction of their own, which catches up like any added one.
func (d *Definition) storedStarts(shared *checkpoints.Log) map[reaction]time.Time {
	starts, recorded := map[reaction]time.Time{}, shared.Reactions()
	for _, r := range d.reactions() {
		wanted, isDeclared := d.starts[r]
		stored, hasBegun := recorded[r]
		start := stored.Time
		switch {
		case !hasBegun && isDeclared:
			start, starts[r] = wanted, wanted
		case stored.Start != nil:
			start, starts[r] = *stored.Start, *stored.Start
		case !stored.Added || !hasPassedOver(shared.Releases(), r):
			continue
		}
		for {
			earlier, next := r.Before(start), wanted
			if stored := recorded[earlier]; stored.Start != nil {
				next = *stored.Start
			} else if !isDeclared || !wanted.Before(start) {
				break
			}
			starts[r], starts[earlier] = start, next
			r, start = earlier, next
		}
	}
	return starts
}

// hasPassedOver reports whether some release has read a reaction's topic without it.
func hasPassedOver(releases []deploy.Description, r reaction) bool {
	return slices.ContainsFunc(releases, func(d deploy.Description) bool { return d.PassesOver(deploy.Input{Topic: r.Topic, Type: r.Type}) })
}

// earliestStart returns the time from which a reaction gets records, with the ones that catch up for it.
func earliestStart(starts map[reaction]time.Time, r reaction) (start time.Time, found bool) {
	for next, more := starts[r]; more; next, more = starts[r.Before(next)] {
		start, found = next, true
	}
	return start, found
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
