package meta

import (
	"cmp"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// A worker declares its queue at each start, so it brings a deleted queue back. The metadata therefore keeps
// the subscriptions of a deleted queue with their epochs, and the shards keep the delivery states of those epochs.

// FormerSubscription returns the subscription that a deleted queue of this name had to a topic, or nil.
func (g *Group) FormerSubscription(topic record.TopicID) *Subscription {
	if i := slices.IndexFunc(g.former, func(s Subscription) bool { return s.Topic == topic }); i >= 0 {
		return &g.former[i]
	}
	return nil
}

// Positions returns the subscriptions that have delivery states, which includes those of a deleted queue.
func (g *Group) Positions() []Subscription { return slices.Concat(g.Subscriptions, g.former) }

// isRemnant reports whether a group has nothing but the positions of a deleted queue.
func (g *Group) isRemnant() bool { return !g.IsQueue && len(g.Configs) == 0 }

// keepPositions adds the subscriptions of a queue that is being deleted to the former ones.
func (v *View) keepPositions(g *Group) {
	if !v.Supports(KeptPositions) {
		return
	}
	for _, s := range g.Subscriptions {
		s.deleted = v.version + 1
		g.former = append(g.former, s)
	}
}

// takeFormer removes the former subscription to a topic, and returns it if the new one is to continue it.
func (g *Group) takeFormer(start *QueueStart) (s Subscription, resumes bool) {
	if former := g.FormerSubscription(start.Topic); former != nil {
		// A letter that was redriven must not return a second time, whichever client has started the queue.
		s, resumes = *former, former.Redrive == start.Redrive && (start.Resume || start.Redrive)
		g.former = slices.DeleteFunc(g.former, func(s Subscription) bool { return s.Topic == start.Topic })
	}
	s.deleted = 0
	return s, resumes
}

// forgetOldest returns the records that make room for the positions of a queue that is being deleted. Deleted
// queues have a budget of their own, so that they never keep a new one from being created.
func (v *View) forgetOldest(deleted *Group) (records [][]byte) {
	var others []*Group
	for name, g := range v.groups.all() {
		if len(g.former) > 0 && name != deleted.Name {
			others = append(others, g)
		}
	}
	deletion := func(g *Group) uint64 { return g.former[len(g.former)-1].deleted }
	slices.SortFunc(others, func(a, b *Group) int { return cmp.Compare(deletion(b), deletion(a)) })
	queues, partitions := 1, countPartitions(deleted.former)
	for _, g := range others {
		if slices.ContainsFunc(g.former, func(s Subscription) bool { return v.TopicByID(s.Topic) != nil }) {
			if queues, partitions = queues+1, partitions+countPartitions(g.former); queues <= maxDeletedQueues && partitions <= maxQueuePartitions {
				continue
			}
		}
		rest := *g
		rest.former = nil
		records = append(records, appendGroup(rows.AppendString([]byte{recordGroup}, g.Name), &rest))
	}
	return records
}
