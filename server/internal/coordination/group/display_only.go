package group

import (
	"maps"
	"slices"

	"github.com/stela-db/stela/internal/displayonly"
)

// IsDisplayOnly reports whether a group's members never read its offsets. It needs no leadership.
func (m *StateMachine) IsDisplayOnly(name string) bool {
	e := m.groups[name]
	if e == nil {
		return false
	}
	// Such members commit all partitions of a topic at once, so the first one stands for all.
	for _, partitions := range e.offsets {
		if first := partitions[0]; first != nil && first.metadata == displayonly.Metadata {
			return true
		}
	}
	return false
}

// checkDisplayOnly rejects a commit that would look like a reset, and have no effect.
func (m *StateMachine) checkDisplayOnly(r *OffsetCommit) error {
	if m.IsDisplayOnly(r.Group) && !r.isDisplayOnly() {
		return ErrDisplayOnly
	}
	return nil
}

func (r *OffsetCommit) isDisplayOnly() bool {
	return !slices.ContainsFunc(r.Topics, func(t CommitTopic) bool {
		return slices.ContainsFunc(t.Partitions, func(p CommitPartition) bool { return p.Metadata != displayonly.Metadata })
	})
}

// forgetUnreadTopics deletes the offsets of topics that a service has stopped reading, whose lag would grow until they
// expire. The service cannot do that itself, because its user has only Read on the group.
func (m *StateMachine) forgetUnreadTopics(r *OffsetCommit) {
	e := m.groups[r.Group]
	if !r.isDisplayOnly() || e == nil || e.active == nil || e.active.state != StateStable {
		return
	}
	subscribed := e.active.subscription()
	var forget []deletedTopic
	for _, name := range slices.Sorted(maps.Keys(e.offsets)) {
		if subscribed.has(name) {
			continue
		}
		f := deletedTopic{name: name}
		for _, index := range slices.Sorted(maps.Keys(e.offsets[name])) {
			f.partitions = append(f.partitions, deletedPartition{index: index, any: true})
		}
		forget = append(forget, f)
	}
	m.addRecords(deleteOffsetRecords(r.Group, forget)...)
}
