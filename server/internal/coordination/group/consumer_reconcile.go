package group

import (
	"cmp"
	"slices"

	"github.com/stela-db/stela/log/record"
)

// reconcile takes a member as far towards its target as is possible now: it first gives up what others are to have, and
// then gets what others have given up. owned is what the member says that it has, sorted; known is false if it did not say.
func (cr consumerRequest) reconcile(member *consumerMember, owned []record.Partition, known bool) *consumerMember {
	g := cr.group
	if member.state == reconciled && member.epoch == g.epoch {
		return member
	}
	next := *member
	next.assigned, next.revoked = nil, slices.Clone(member.revoked)
	for _, p := range member.assigned {
		if _, found := slices.BinarySearch(member.target, p.number); found {
			next.assigned = append(next.assigned, p)
		} else {
			next.revoked = append(next.revoked, p)
		}
	}
	if known {
		next.revoked = slices.DeleteFunc(next.revoked, func(p ownedPartition) bool {
			_, found := slices.BinarySearch(owned, p.number)
			return !found
		})
	}
	if len(next.revoked) > 0 {
		slices.SortFunc(next.revoked, compareOwned)
		next.state = mustRevoke
		return cr.unlessEqual(member, &next)
	}
	next.revoked = nil
	if next.epoch != g.epoch {
		next.epoch, next.previousEpoch = g.epoch, member.epoch
	}
	next.state = reconciled
	for _, p := range cr.group.free(member, next.missing()) {
		next.assigned = append(next.assigned, ownedPartition{number: p, epoch: g.epoch})
	}
	slices.SortFunc(next.assigned, compareOwned)
	if len(next.assigned) < len(member.target) {
		next.state = mustWait
	}
	return cr.unlessEqual(member, &next)
}

// unlessEqual stores a member's next state. A member that only waits does not change.
func (cr consumerRequest) unlessEqual(member, next *consumerMember) *consumerMember {
	if next.state == member.state && next.epoch == member.epoch && slices.Equal(next.assigned, member.assigned) && slices.Equal(next.revoked, member.revoked) {
		return member
	}
	cr.put(next)
	return next
}

// missing returns the partitions that a member is to have and does not have yet.
func (m *consumerMember) missing() []record.Partition {
	return slices.DeleteFunc(slices.Clone(m.target), func(p record.Partition) bool { return hasPartition(m.assigned, p) })
}

// free returns those of the partitions that no other member has. It reuses the slice.
func (g *activeConsumerGroup) free(member *consumerMember, partitions []record.Partition) []record.Partition {
	if len(partitions) == 0 {
		return nil
	}
	taken := map[record.Partition]bool{}
	for _, other := range g.members {
		if other.id == member.id {
			continue
		}
		for _, owned := range [][]ownedPartition{other.assigned, other.revoked} {
			for _, p := range owned {
				taken[p.number] = true
			}
		}
	}
	return slices.DeleteFunc(partitions, func(p record.Partition) bool { return taken[p] })
}

func hasPartition(partitions []ownedPartition, p record.Partition) bool {
	_, found := slices.BinarySearchFunc(partitions, ownedPartition{number: p}, compareOwned)
	return found
}

func compareOwned(a, b ownedPartition) int { return cmp.Compare(a.number, b.number) }

// numbers returns the partitions without their epochs; never nil.
func numbers(partitions []ownedPartition) []record.Partition {
	list := make([]record.Partition, len(partitions))
	for i, p := range partitions {
		list[i] = p.number
	}
	return list
}
