package framework

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// The instances of a service record their declarations in the checkpoint topic, so that a release
// notices what it has changed, even with an empty directory.

// A declaredReaction is written by the first instance that has the reaction.
type declaredReaction struct {
	reaction
	// Added says that instances without the reaction may exist. Their checkpoints pass over its inputs,
	// so it has checkpoints of its own.
	Added bool       `json:"added,omitempty"`
	Start *time.Time `json:"start,omitempty"` // from StartAt
}

// A declaredEvent has the members of an event type in the release that started last.
type declaredEvent struct {
	Type    string   `json:"type"`
	TopicID string   `json:"topicId"`
	Version int      `json:"version"` // of the state
	Fields  []string `json:"fields"`
}

// declare compares the declarations with the recorded ones, and records the changes. It must run
// before the instance is ready, and before it follows the checkpoints.
func (s *session) declare(ctx context.Context, partitions int32) error {
	entries, err := s.declareEvents()
	if err != nil {
		return err
	}
	d, log := s.definition, s.shared
	if len(d.reactions()) > 0 {
		entries = append(entries, log.beginRollout(partitions, s.now())...)
	}
	for _, r := range d.reactions() {
		start, hasStart := d.starts[r]
		declared, known := log.reactions[r]
		if known && hasStart && declared.Added && (declared.Start == nil || start.Before(*declared.Start)) {
			return fmt.Errorf("%s: the reaction to %s has already started at a later event, and its streams cannot go back: restore its previous StartAt, or remove the call", d.Name, r)
		}
		if !known {
			declared = declaredReaction{reaction: r, Added: hasStart || len(log.reactions) > 0}
			if hasStart {
				declared.Start = &start
			} else if declared.Added {
				for partition := range partitions {
					c, _ := log.checkpoint(track{partition: partition})
					entries = append(entries, track{partition, r}.entry(c))
				}
			}
			entries = append(entries, logEntry{Reaction: &declared})
		}
		if declared.Added {
			s.added = append(s.added, r)
		}
	}
	return s.awaitPublished(ctx, entries)
}

// declareEvents rejects an event type in which one member has replaced another. The events in the
// log would be folded with a zero in its place.
func (s *session) declareEvents() (entries []logEntry, err error) {
	d := s.definition
	for _, name := range slices.Sorted(maps.Keys(d.eventFields)) {
		before, now := s.shared.events[name], declaredEvent{name, s.topicID(d.Topic), d.StateVersion, d.eventFields[name]}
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
		entries = append(entries, logEntry{Event: &now})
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
