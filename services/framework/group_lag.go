package framework

import (
	"maps"
	"math"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/progress"
)

// lowestReached returns the offsets below which no input waits for any instance, unless it is parked. own has the
// term's tracks. The others come from the log, so they also cover dead instances and those of earlier releases.
func (o *ownership) lowestReached(t *term, own map[checkpoints.Track]client.Offsets) client.Offsets {
	lowest := progress.Combine(t.inputs.Checkpoints(), nil, func(int64, int64) int64 { return math.MaxInt64 })
	tracked, reactions := o.shared.tracked(), o.definition.reactions()
	for _, r := range tracked {
		for partition := range t.partitions {
			track := checkpoints.Track{Partition: partition, Reaction: r}
			reached, isOwn := own[track]
			if !isOwn {
				reached = o.shared.Reached(track, t.topicIDs, o.definition.Topic)
			}
			concerned := maps.Clone(track.Restrict(lowest))
			// An older release does not read a topic that has only added reactions, and its common track leaves that out.
			maps.DeleteFunc(concerned, func(topic string, offsets []int64) bool {
				return offsets == nil || !track.IsAdded() && hasOnly(topic, reactions, tracked)
			})
			maps.Copy(lowest, progress.Min(concerned, reached))
		}
	}
	return lowest
}

// hasOnly reports whether a topic has reactions, and all of them are among some.
func hasOnly(topic string, reactions, some []reaction) bool {
	isOfTopic := func(r reaction) bool { return r.Topic == topic }
	return slices.ContainsFunc(some, isOfTopic) &&
		!slices.ContainsFunc(reactions, func(r reaction) bool { return isOfTopic(r) && !slices.Contains(some, r) })
}

// displayed returns the offsets that the group shows as committed. They include the service's own topic, since tools
// take an assigned partition without an offset to be unread.
func (o *ownership) displayed() client.Offsets {
	offsets := client.Offsets{}
	if lowest := o.lowest.Load(); lowest != nil {
		maps.Copy(offsets, *lowest)
	}
	for _, topic := range o.topics.missingInputs() {
		delete(offsets, topic)
	}
	own := o.definition.Topic
	if partitions := o.term.Load().partitions; partitions > 0 && offsets[own] == nil {
		seen, _ := o.folder.seen.Current()
		maps.Copy(offsets, atCheckpoints(client.Offsets{own: make([]int64, partitions)}, seen))
	}
	return offsets
}
