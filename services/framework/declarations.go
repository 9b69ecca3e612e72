package framework

import (
	"cmp"
	"context"
	"slices"

	"github.com/stela-db/stela/services/framework/internal/checkpoints"
)

// The instances of a service record their declarations in the checkpoint topic, so that a release
// notices what it has changed, even with an empty directory.

// declare records the release and its new reactions. It must run
// before the instance is ready, and before it follows the checkpoints.
func (l *sharedLog) declare(ctx context.Context, partitions int32) error {
	var entries []checkpoints.Entry
	d, recorded := l.definition, l.Reactions()
	for _, r := range d.reactions() {
		start, hasStart := d.starts[r]
		declared, known := recorded[r]
		if !known {
			declared = checkpoints.DeclaredReaction{Reaction: r, Added: hasStart || len(recorded) > 0}
			if hasStart {
				declared.Start = &start
			} else if declared.Added {
				for partition := range partitions {
					c, _ := l.Checkpoint(checkpoints.Track{Partition: partition})
					entries = append(entries, checkpoints.Track{Partition: partition, Reaction: r}.Entry(c))
					first := checkpoints.Checkpoint{TopicIDs: c.TopicIDs, Offsets: c.Resume(nil)}
					declared.First = new(cmp.Or(declared.First, &first).Intersect(first))
				}
			}
			entries = append(entries, checkpoints.Entry{Reaction: &declared})
		}
		if declared.Added {
			l.added = append(l.added, r)
		}
	}
	// The release comes last, so that the log has the reactions of each recorded release.
	return l.awaitPublished(ctx, append(entries, l.releaseEntries()...))
}

// releaseEntries returns the entries that make the release the last one to have started, unless it needs none.
func (l *sharedLog) releaseEntries() (entries []checkpoints.Entry) {
	if !l.release.isMissingFrom(l.Releases()) {
		return nil
	}
	for _, name := range l.release.EndingBackfills() {
		entries = append(entries, checkpoints.Entry{Backfill: &checkpoints.Backfill{Name: name, Ended: true}})
	}
	return append(entries, checkpoints.Entry{Release: &l.release.Release})
}

// tracked returns the reactions that have tracks: the zero one, which stands for most, and the added ones.
func (l *sharedLog) tracked() []reaction {
	recorded := l.Reactions()
	added := slices.DeleteFunc(l.definition.reactions(), func(r reaction) bool { return !recorded[r].Added && !slices.Contains(l.added, r) })
	return append([]reaction{{}}, added...)
}
