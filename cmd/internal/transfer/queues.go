package transfer

import (
	"context"
	"fmt"
	"slices"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/offline"
)

const withoutGroups = "--with-groups=false restores only the records, and queues then repeat their finished jobs"

// configureQueues is for the queues that were deleted too. One that has any configs keeps them. It comes
// before the records, because a worker that starts meanwhile would give its queue the defaults.
func (j *job) configureQueues(ctx context.Context) error {
	for i := range j.Groups {
		g := &j.Groups[i]
		if len(g.Configs) == 0 || g.Deleted {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, retryTime)
		present, err := placed.QueueConfigs(attempt, j.Kafka, g.Name)
		if err == nil && len(present) == 0 {
			err = placed.ConfigureQueue(attempt, j.Kafka, g.Name, g.Configs, nil, true)
		}
		if cancel(); err != nil {
			return fmt.Errorf("restore the configs of queue %q (%s): %w", g.Name, withoutGroups, err)
		}
	}
	return nil
}

// placeQueues gives the queues their positions in a closed topic. A worker may have added the topic to its
// queue by now, but has got nothing from it.
func (j *job) placeQueues(ctx context.Context) error {
	for i := range j.Groups {
		g := &j.Groups[i]
		if !g.IsQueue {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, retryTime)
		changed, err := j.restoreQueue(attempt, j.Topic, g)
		cancel()
		switch err = explainMembers(err); {
		case err != nil && g.Deleted:
			j.Note("the deleted queue %q does not get its position: %v", g.Name, err)
		case err != nil:
			return fmt.Errorf("restore the position of queue %q (%s): %w", g.Name, withoutGroups, err)
		case changed:
			j.result.Groups = append(j.result.Groups, g.Name)
		}
	}
	return nil
}

func (j *job) restoreQueue(ctx context.Context, topic string, g *offline.Group) (changed bool, _ error) {
	progress := g.Progress
	if !j.result.KeptOffsets {
		if g.Deleted || g.Redrives || j.target.id == j.Original.ID {
			return false, nil
		}
		progress = map[int32]record.Progress{} // The topic has none of the finished jobs.
		for number := range j.target.Partitions {
			progress[number] = record.Progress{}
		}
	}
	present, err := placed.QueuePositions(ctx, j.Kafka, g.Name)
	if err != nil || !j.isClosed && (g.Deleted || slices.ContainsFunc(present, func(p placed.QueuePosition) bool { return p.Topic == topic })) {
		return false, err
	}
	if err := placed.SetProgress(ctx, j.Kafka, g.Name, map[string]map[int32]record.Progress{topic: progress}); err != nil || !g.Deleted || len(present) > 0 {
		return true, err
	}
	// The queue stays deleted, and has the position for its next declaration.
	_, err = command.NewAdmin(j.Kafka).DeleteGroup(ctx, g.Name)
	return false, err
}

// isUnfinished reports whether a missing record is to be written. At a new offset, a queue would take a
// finished job for a new one.
func (c *comparison) isUnfinished(r *recordline.Record) (bool, error) {
	if c.isClosed && c.result.KeptOffsets {
		return true, nil
	}
	finishedBy, isAwaited := "", false
	for i := range c.Groups {
		if g := &c.Groups[i]; !g.IsQueue || g.Deleted {
			continue
		} else if progress := g.Progress[r.Partition]; progress.IsSettled(record.Offset(r.Offset)) {
			finishedBy = g.Name
		} else {
			isAwaited = true
		}
	}
	// A stream or a compacted key would be wrong without some of its records.
	canLeaveOut := !isAwaited && !c.result.Created && !c.isEventStore && !c.target.effective.isCompacted()
	hint := "use a new name with --with-groups"
	switch {
	case finishedBy == "":
		return true, nil
	case canLeaveOut && c.Append:
		c.finished++
		return false, nil
	case canLeaveOut:
		hint = "delete the topic first, or add --append to restore only the unfinished jobs"
	case c.result.Created:
		hint = offsetsNeed
	}
	return false, command.WithHint(fmt.Errorf("queue %q would repeat finished jobs at their new offsets in topic %s, so nothing was imported", finishedBy, c.Topic),
		"%s; %s", hint, withoutGroups)
}
