package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/offline"
)

// restoreGroups gives the consumer groups their offsets, and the queues their positions unless placeQueues has. It
// moves none that has a position in the topic already, so it is safe to repeat.
func (j *job) restoreGroups(ctx context.Context) (failure error) {
	for i := range j.Groups {
		g, kind, restore := &j.Groups[i], "group", j.restoreGroup
		if g.IsQueue {
			kind, restore = "queue", j.restoreQueue
		}
		if g.IsQueue && j.isClosed {
			continue
		} else if !g.IsQueue && !j.result.KeptOffsets {
			j.Note("group %q gets no offsets, because the records have new ones", g.Name)
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, retryTime)
		changed, err := restore(attempt, j.Topic, g)
		cancel()
		switch err = explainMembers(err); {
		case err != nil && !g.IsQueue && !j.KeepOffsets: // The user has not asked for it, and its consumers may have gone on.
			j.Note("group %q does not get its offsets: %v", g.Name, err)
		case err != nil:
			failure = errors.Join(failure, fmt.Errorf("topic %s is restored, but %s %q is not: %w", j.Topic, kind, g.Name, err))
		case changed:
			j.result.Groups = append(j.result.Groups, g.Name)
		case !g.Deleted:
			j.Note("%s %q already has a position in topic %s, and keeps it", kind, g.Name, j.Topic)
		}
	}
	slices.Sort(j.result.Groups)
	return failure
}

func explainMembers(err error) error {
	if errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.NonEmptyGroup) {
		return errors.New("it has members; stop them, and run the command again")
	}
	return err
}

func (c *Cluster) restoreGroup(ctx context.Context, topic string, g *offline.Group) (changed bool, _ error) {
	admin := command.NewAdmin(c.Kafka)
	present, err := admin.FetchOffsets(ctx, g.Name)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return false, err
	}
	var offsets kadm.Offsets
	for _, p := range g.Positions {
		if committed, ok := present.Lookup(topic, p.Partition); !ok || committed.At < 0 {
			// The copy has leader epochs of its own, and an old one would make consumers truncate.
			offsets.Add(kadm.Offset{Topic: topic, Partition: p.Partition, At: p.Offset, LeaderEpoch: -1, Metadata: p.Metadata})
		}
	}
	if len(offsets) == 0 {
		return false, nil
	}
	return true, admin.CommitAllOffsets(ctx, g.Name, offsets)
}
