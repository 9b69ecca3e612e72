package group

import (
	"container/heap"

	"github.com/stela-db/stela/log/record"
)

// The uniform assignor gives each member as many partitions as the others, and within that leaves them where they are.

// assignEvenly is for members that consume the same topics: nobody gets more than one partition more than another.
func (in *assignorInput) assignEvenly() [][]record.Partition {
	free := map[record.Partition]bool{}
	var order []record.Partition // of all partitions, for the same result every time
	for _, topic := range in.members[0].topics {
		for _, p := range in.topics[topic] {
			free[p] = true
			order = append(order, p)
		}
	}
	quota, extra := len(order)/len(in.members), len(order)%len(in.members)
	targets := make([][]record.Partition, len(in.members))
	for i := range in.members {
		limit := quota
		if extra > 0 {
			limit++
		}
		for _, p := range in.members[i].current {
			if len(targets[i]) < limit && free[p] {
				targets[i] = append(targets[i], p)
				free[p] = false
			}
		}
		if len(targets[i]) > quota {
			extra--
		}
	}
	next := 0
	for i := range targets {
		limit := quota
		if extra > 0 && len(targets[i]) <= quota {
			limit++
			extra--
		}
		for len(targets[i]) < limit {
			if p := order[next]; free[p] {
				targets[i] = append(targets[i], p)
			}
			next++
		}
	}
	return targets
}

// assignMixed is for members that consume different topics. Partitions stay with their members, free ones go to whoever has the
// fewest, and then partitions move from the members of a topic that have most to those that have fewest.
func (in *assignorInput) assignMixed() [][]record.Partition {
	a := newMixedAssignment(in)
	for topic, partitions := range in.topics {
		fewest := a.queue(topic)
		for _, p := range partitions {
			if _, owned := a.owner[p]; !owned && fewest.Len() > 0 {
				a.give(p, fewest.members[0])
				heap.Fix(fewest, 0)
			}
		}
	}
	for range maxBalanceRounds {
		moved := false
		for topic := range in.topics {
			moved = a.balance(topic) || moved
		}
		if !moved {
			break
		}
	}
	targets := make([][]record.Partition, len(in.members))
	for _, partitions := range in.topics {
		for _, p := range partitions {
			if member, owned := a.owner[p]; owned {
				targets[member] = append(targets[member], p)
			}
		}
	}
	return targets
}

// maxBalanceRounds bounds the time for balancing. Each round makes the difference smaller; few are needed.
const maxBalanceRounds = 20

// A mixedAssignment is the state of assignMixed.
type mixedAssignment struct {
	in        *assignorInput
	consumers [][]int                  // members of each topic
	owner     map[record.Partition]int // member that has a partition
	load      []int                    // how many partitions each member has
}

func newMixedAssignment(in *assignorInput) *mixedAssignment {
	a := &mixedAssignment{
		in: in, consumers: make([][]int, len(in.topics)), owner: map[record.Partition]int{}, load: make([]int, len(in.members)),
	}
	topicOf := map[record.Partition]int{}
	for topic, partitions := range in.topics {
		for _, p := range partitions {
			topicOf[p] = topic
		}
	}
	for i := range in.members {
		consumed := make(map[int]bool, len(in.members[i].topics))
		for _, topic := range in.members[i].topics {
			a.consumers[topic] = append(a.consumers[topic], i)
			consumed[topic] = true
		}
		for _, p := range in.members[i].current {
			topic, exists := topicOf[p]
			if _, owned := a.owner[p]; exists && !owned && consumed[topic] {
				a.give(p, i)
			}
		}
	}
	return a
}

// give moves a partition to a member.
func (a *mixedAssignment) give(p record.Partition, member int) {
	if last, owned := a.owner[p]; owned {
		a.load[last]--
	}
	a.owner[p] = member
	a.load[member]++
}

// balance moves partitions of one topic to its members with the fewest partitions. It reports whether any has moved.
func (a *mixedAssignment) balance(topic int) bool {
	fewest := a.queue(topic)
	moved := false
	for _, p := range a.in.topics[topic] {
		from, owned := a.owner[p]
		if !owned || a.load[from] <= a.load[fewest.members[0]]+1 {
			continue
		}
		a.give(p, fewest.members[0])
		heap.Init(fewest) // two members have changed
		moved = true
	}
	return moved
}

// queue returns the members of a topic, the one with the fewest partitions first.
func (a *mixedAssignment) queue(topic int) *memberQueue {
	q := &memberQueue{load: a.load, members: append([]int(nil), a.consumers[topic]...)}
	heap.Init(q)
	return q
}

// A memberQueue is a heap of members, the one with the fewest partitions first.
type memberQueue struct {
	load    []int // of all members
	members []int
}

func (q *memberQueue) Len() int { return len(q.members) }
func (q *memberQueue) Less(i, j int) bool {
	a, b := q.members[i], q.members[j]
	return q.load[a] < q.load[b] || q.load[a] == q.load[b] && a < b
}
func (q *memberQueue) Swap(i, j int) { q.members[i], q.members[j] = q.members[j], q.members[i] }

// Push implements heap.Interface. The members never change.
func (q *memberQueue) Push(any) {}

// Pop implements heap.Interface.
func (q *memberQueue) Pop() any { return nil }
