package checkpoints

import (
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework/internal/deploy"
)

// Starts returns the starts that count, given the declared ones. Streams and checkpoints cannot go back, so the records between an
// earlier StartAt and the stored start get a reaction of their own, which catches up like any added one.
func (l *Log) Starts(reactions []Reaction, declared map[Reaction]time.Time) map[Reaction]time.Time {
	starts, recorded := map[Reaction]time.Time{}, l.Reactions()
	for _, r := range reactions {
		wanted, isDeclared := declared[r]
		stored, hasBegun := recorded[r]
		start := stored.Time
		switch {
		case len(recorded) == 0 && wanted.IsZero():
			// The shared track begins at the oldest record, so the reaction needs no track of its own. If the
			// checkpoints are lost, such a track would also ignore how far the directory has come.
			continue
		case !hasBegun && isDeclared:
			start, starts[r] = wanted, wanted
		case stored.Start != nil:
			start, starts[r] = *stored.Start, *stored.Start
		case !stored.Added || stored.beganAtOldest() || !hasPassedOver(l.Releases(), r):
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

// beganAtOldest reports whether an added reaction is known to have come before any checkpoint of its topic.
func (r DeclaredReaction) beganAtOldest() bool {
	return r.First != nil && r.First.TopicIDs[r.Topic] == "" && len(r.First.Offsets[r.Topic]) == 0
}

// hasPassedOver reports whether some release has read a reaction's topic without it.
func hasPassedOver(releases []deploy.Description, r Reaction) bool {
	return slices.ContainsFunc(releases, func(d deploy.Description) bool { return d.PassesOver(deploy.Input{Topic: r.Topic, Type: r.Type}) })
}

// EarliestStart returns the time from which a reaction gets records, with the ones that catch up for it.
func EarliestStart(starts map[Reaction]time.Time, r Reaction) (start time.Time, found bool) {
	for next, more := starts[r]; more; next, more = starts[r.Before(next)] {
		start, found = next, true
	}
	return start, found
}
