package framework

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/stela-db/stela/services/framework/internal/checkpoints"
)

// The instances of a service record their declarations in the checkpoint topic, so that a release
// notices what it has changed, even with an empty directory.

// declare compares the declarations with the recorded ones, and records the changes. It must run
// before the instance is ready, and before it follows the checkpoints.
func (l *sharedLog) declare(ctx context.Context, partitions int32) error {
	entries, err := l.declareEvents()
	if err != nil {
		return err
	}
	d := l.definition
	recorded, _ := l.Declarations()
	if len(d.reactions()) > 0 {
		entries = append(entries, beginRollout(l.Log, partitions, l.now())...)
	}
	for _, r := range d.reactions() {
		start, hasStart := d.starts[r]
		declared, known := recorded[r]
		if known && hasStart && declared.Added && (declared.Start == nil || start.Before(*declared.Start)) {
			return fmt.Errorf("%s: the reaction to %s has already started at a later event, and its streams cannot go back: restore its previous StartAt, or remove the call", d.Name, r)
		}
		if !known {
			declared = checkpoints.DeclaredReaction{Reaction: r, Added: hasStart || len(recorded) > 0}
			if hasStart {
				declared.Start = &start
			} else if declared.Added {
				for partition := range partitions {
					c, _ := l.Checkpoint(checkpoints.Track{Partition: partition})
					entries = append(entries, checkpoints.Track{Partition: partition, Reaction: r}.Entry(c))
				}
			}
			entries = append(entries, checkpoints.Entry{Reaction: &declared})
		}
		if declared.Added {
			l.added = append(l.added, r)
		}
	}
	return l.awaitPublished(ctx, entries)
}

// tracked returns the reactions that have tracks: the zero one, which stands for most, and the added ones.
func (l *sharedLog) tracked() []reaction {
	recorded, _ := l.Declarations()
	added := slices.DeleteFunc(l.definition.reactions(), func(r reaction) bool { return !recorded[r].Added && !slices.Contains(l.added, r) })
	return append([]reaction{{}}, added...)
}

// declareEvents rejects an event type in which one member has replaced another. The events in the
// log would be folded with a zero in its place.
func (l *sharedLog) declareEvents() (entries []checkpoints.Entry, err error) {
	d := l.definition
	_, recorded := l.Declarations()
	for _, name := range slices.Sorted(maps.Keys(d.eventFields)) {
		before, now := recorded[name], checkpoints.DeclaredEvent{Type: name, TopicID: l.topics.id(d.Topic), Version: d.StateVersion, Fields: d.eventFields[name]}
		if before.TopicID == now.TopicID && before.Version == now.Version {
			gone, added := missingField(before.Fields, now.Fields), missingField(now.Fields, before.Fields)
			if gone != "" && added != "" {
				return nil, fmt.Errorf("%s: event %s seems to have renamed %s to %s, which the stored events lack: keep the JSON name, or raise SetStateVersion if the two are unrelated",
					d.Name, name, gone, added)
			}
			if gone == "" && added == "" {
				continue
			}
		}
		entries = append(entries, checkpoints.Entry{Event: &now})
	}
	return entries, nil
}

// missingField returns the first path of fields that from has neither as a value nor with members of
// its own. JSON ignores case.
func missingField(fields, from []string) string {
	for _, field := range fields {
		path, _, _ := strings.Cut(field, " ")
		if !slices.ContainsFunc(from, func(other string) bool {
			rest, found := strings.CutPrefix(strings.ToLower(other), strings.ToLower(path))
			return found && strings.IndexAny(rest, " .[{") == 0
		}) {
			return strings.TrimPrefix(path, ".")
		}
	}
	return ""
}
