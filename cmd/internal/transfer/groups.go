package transfer

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/offline"
)

// placeGroups gives the consumer groups their offsets in a closed topic. It comes before the records,
// because a consumer that starts without an offset would skip those that are there by then.
func (j *job) placeGroups(ctx context.Context) error {
	for i := range j.Groups {
		if g := &j.Groups[i]; !g.IsQueue {
			if err := j.restorePosition(ctx, g); err != nil {
				return fmt.Errorf("restore the offsets of group %q (%s): %w", g.Name, withoutGroups, err)
			}
		}
	}
	return nil
}

// restoreGroups gives the consumer groups and queues their positions in an open topic.
func (j *job) restoreGroups(ctx context.Context) (failure error) {
	for i := range j.Groups {
		g := &j.Groups[i]
		if err := j.restorePosition(ctx, g); err != nil {
			failure = errors.Join(failure, fmt.Errorf("topic %s is restored, but %s is not: %w", j.Topic, nameOf(g), err))
		}
	}
	return failure
}

// restorePosition moves no group or queue that has a position in the topic already, so it is safe to repeat.
func (j *job) restorePosition(ctx context.Context, g *offline.Group) error {
	restore := j.restoreGroup
	if g.IsQueue {
		restore = j.restoreQueue
	} else if !j.result.KeptOffsets {
		j.Note("group %q gets no offsets, because the records may have new ones; choose where it continues with 'stela group seek'", g.Name)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, retryTime)
	defer cancel()
	changed, err := restore(ctx, j.Topic, g)
	switch {
	case err != nil:
		return explainMembers(err)
	case changed:
		j.result.Groups = append(j.result.Groups, g.Name)
	case !g.Deleted:
		j.Note("%s already has a position in topic %s, and keeps it", nameOf(g), j.Topic)
	}
	return nil
}

func nameOf(g *offline.Group) string {
	if g.IsQueue {
		return fmt.Sprintf("queue %q", g.Name)
	}
	return fmt.Sprintf("group %q", g.Name)
}

func hasMembers(err error) bool {
	return errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.NonEmptyGroup)
}

func explainMembers(err error) error {
	if hasMembers(err) {
		return errors.New("it has members; stop them, and run the command again")
	}
	return err
}

func (c *Cluster) restoreGroup(ctx context.Context, topic string, g *offline.Group) (changed bool, _ error) {
	offsets, err := c.missingOffsets(ctx, topic, g)
	if len(offsets) == 0 {
		return false, err
	}
	return true, Retry(ctx, func(ctx context.Context) (final bool, _ error) {
		responses, err := command.NewAdmin(c.Kafka).CommitOffsets(ctx, g.Name, offsets)
		if err == nil {
			err = responses.Error()
		}
		return !kerr.IsRetriable(err), err // The coordinator may not know the new topic yet.
	})
}

// missingOffsets returns a group's offsets for the partitions in which it has none.
func (c *Cluster) missingOffsets(ctx context.Context, topic string, g *offline.Group) (offsets kadm.Offsets, _ error) {
	present, err := command.NewAdmin(c.Kafka).FetchOffsets(ctx, g.Name)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, err
	}
	for _, p := range g.Positions {
		if committed, ok := present.Lookup(topic, p.Partition); !ok || committed.At < 0 {
			// The copy has leader epochs of its own, and an old one would make consumers truncate.
			offsets.Add(kadm.Offset{Topic: topic, Partition: p.Partition, At: p.Offset, LeaderEpoch: -1, Metadata: p.Metadata})
		}
	}
	return offsets, nil
}
