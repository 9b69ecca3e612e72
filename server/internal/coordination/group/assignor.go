package group

import (
	"slices"

	"github.com/stela-db/stela/log/record"
)

// The names of the assignors. Members may prefer one; most votes win.
const (
	assignorUniform = "uniform"
	assignorRange   = "range"
)

// assignors are in the order of preference if nobody prefers one, or as many members one as another.
var assignors = []string{assignorUniform, assignorRange}

// An assignorInput is what an assignor distributes.
type assignorInput struct {
	topics  [][]record.Partition // the partitions of each topic, in their order
	members []assignorMember     // in a fixed order
}

// An assignorMember is a member as an assignor sees it.
type assignorMember struct {
	topics  []int              // that it consumes: ascending indexes into assignorInput.topics
	current []record.Partition // what it was to have so far, sorted
}

// assign returns the partitions of each member, sorted. Every partition that somebody consumes is in one of them.
func (in *assignorInput) assign(assignor string) [][]record.Partition {
	var targets [][]record.Partition
	switch {
	case len(in.members) == 0:
		return nil
	case assignor == assignorRange:
		targets = in.assignRange()
	case in.sameTopics():
		targets = in.assignEvenly()
	default:
		targets = in.assignMixed()
	}
	for _, target := range targets {
		slices.Sort(target)
	}
	return targets
}

// sameTopics reports whether all members consume the same topics.
func (in *assignorInput) sameTopics() bool {
	for i := range in.members {
		if !slices.Equal(in.members[i].topics, in.members[0].topics) {
			return false
		}
	}
	return true
}

// assignRange gives each member of a topic a range of its partitions. Of topics with equally many partitions and the same
// members, a member gets the same numbers, so that it can join their records.
func (in *assignorInput) assignRange() [][]record.Partition {
	consumers := make([]int, len(in.topics))
	for i := range in.members {
		for _, topic := range in.members[i].topics {
			consumers[topic]++
		}
	}
	targets := make([][]record.Partition, len(in.members))
	served := make([]int, len(in.topics)) // members that have their range of a topic
	for i := range in.members {
		for _, topic := range in.members[i].topics {
			partitions, count := in.topics[topic], consumers[topic]
			first := served[topic]
			served[topic]++
			// The first members get one more if the partitions cannot be divided evenly.
			size, extra := len(partitions)/count, len(partitions)%count
			from := first*size + min(first, extra)
			to := (first+1)*size + min(first+1, extra)
			targets[i] = append(targets[i], partitions[from:to]...)
		}
	}
	return targets
}
