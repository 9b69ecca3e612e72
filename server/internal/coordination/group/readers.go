package group

import (
	"slices"

	"github.com/stela-db/stela/log/record"
)

// HasReader reports whether a group consumes a partition of a topic, and has committed nothing beyond an
// offset in it. The group must also be at least half as far behind in needed of the partitions whose ends
// are given, which include this one. It needs no leadership.
func (m *StateMachine) HasReader(topic string, partition record.Partition, offset record.Offset, ends map[record.Partition]record.Offset, needed int) bool {
	lag := (ends[partition] - offset) / 2
	for _, g := range m.groups {
		if g.consumes(topic, partition) && !g.hasPassed(topic, partition, offset) && g.countBehind(topic, ends, lag) >= needed {
			return true
		}
	}
	return false
}

func (g *group) consumes(topic string, partition record.Partition) bool {
	if g.consumer != nil {
		for _, member := range g.consumer.members {
			if _, found := slices.BinarySearch(member.target, partition); found {
				return true
			}
		}
		return false
	}
	if g.stored == nil || g.stored.protocolType != consumerProtocol || len(g.stored.members) == 0 {
		return false
	}
	// The members of a group nearly always have the same topics, so the first one stands for all.
	return slices.ContainsFunc(g.stored.members[0].protocols, func(p Protocol) bool {
		topics, _ := parseSubscription(p.Metadata)
		return slices.Contains(topics, topic)
	})
}

func (g *group) hasPassed(topic string, partition record.Partition, offset record.Offset) bool {
	for _, stored := range g.offsets[topic] {
		if stored.number == partition {
			return stored.offset > offset
		}
	}
	return false
}

// countBehind returns in how many partitions the group has no commit, or one that is at least lag before the end.
func (g *group) countBehind(topic string, ends map[record.Partition]record.Offset, lag record.Offset) int {
	behind := len(ends)
	for _, stored := range g.offsets[topic] {
		if end, ok := ends[stored.number]; ok && end-stored.offset < lag {
			behind--
		}
	}
	return behind
}
