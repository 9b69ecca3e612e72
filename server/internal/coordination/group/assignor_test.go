package group

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/log/record"
)

// drawInput returns topics, and members that consume some of them and have some of their partitions.
func drawInput(t *rapid.T, sameTopics bool) *assignorInput {
	in := &assignorInput{}
	next := record.Partition(1)
	var all []int
	for topic := range rapid.IntRange(1, 5).Draw(t, "topics") {
		var partitions []record.Partition
		for range rapid.IntRange(1, 9).Draw(t, "partitions") {
			partitions = append(partitions, next)
			next++
		}
		in.topics = append(in.topics, partitions)
		all = append(all, topic)
	}
	for range rapid.IntRange(1, 7).Draw(t, "members") {
		m := assignorMember{topics: all}
		if !sameTopics {
			m.topics = rapid.SliceOfNDistinct(rapid.SampledFrom(all), 0, len(all), rapid.ID[int]).Draw(t, "subscribed")
			slices.Sort(m.topics)
		}
		// Also partitions that others have, or that do not exist any more.
		m.current = sortedPartitions(rapid.SliceOfN(rapid.Map(rapid.IntRange(1, int(next)+3), func(n int) record.Partition { return record.Partition(n) }), 0, 12).Draw(t, "current"))
		in.members = append(in.members, m)
	}
	return in
}

// checkComplete checks that every partition that somebody consumes goes to exactly one of its consumers.
func checkComplete(t *rapid.T, in *assignorInput, targets [][]record.Partition) {
	owner := map[record.Partition]int{}
	for i, target := range targets {
		if !slices.IsSorted(target) {
			t.Fatalf("target %v is not sorted", target)
		}
		for _, p := range target {
			if other, taken := owner[p]; taken {
				t.Fatalf("partition %d goes to members %d and %d", p, other, i)
			}
			owner[p] = i
		}
	}
	consumed := 0
	for topic, partitions := range in.topics {
		consumes := func(m assignorMember) bool { return slices.Contains(m.topics, topic) }
		if !slices.ContainsFunc(in.members, consumes) {
			continue
		}
		for _, p := range partitions {
			consumed++
			if member, assigned := owner[p]; !assigned || !consumes(in.members[member]) {
				t.Fatalf("partition %d of topic %d goes to %d, %v", p, topic, member, assigned)
			}
		}
	}
	if len(owner) != consumed {
		t.Fatalf("%d partitions are assigned, %d consumed", len(owner), consumed)
	}
}

func TestAssignorsAreComplete(t *testing.T) {
	for _, assignor := range assignors {
		for _, sameTopics := range []bool{true, false} {
			t.Run(fmt.Sprint(assignor, sameTopics), func(t *testing.T) {
				rapid.Check(t, func(t *rapid.T) {
					in := drawInput(t, sameTopics)
					checkComplete(t, in, in.assign(assignor))
				})
			})
		}
	}
}

// TestUniformIsEvenAndSticky: with the same topics, nobody has more than one partition more than another, and an assignment that is
// complete and even does not change.
func TestUniformIsEvenAndSticky(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		in := drawInput(t, true)
		targets := in.assign(assignorUniform)
		least, most := len(targets[0]), len(targets[0])
		for i, target := range targets {
			least, most = min(least, len(target)), max(most, len(target))
			in.members[i].current = target
		}
		if most > least+1 {
			t.Fatalf("members get from %d to %d partitions", least, most)
		}
		if again := in.assign(assignorUniform); fmt.Sprint(again) != fmt.Sprint(targets) {
			t.Fatalf("%v became %v", targets, again)
		}
		// Another member gets its share, and nothing else moves.
		in.members = append(in.members, assignorMember{topics: in.members[0].topics})
		for i, target := range in.assign(assignorUniform)[:len(targets)] {
			for _, p := range target {
				if !slices.Contains(targets[i], p) {
					t.Fatalf("partition %d moved to an old member", p)
				}
			}
		}
	})
}

// TestUniformWithDifferentTopics: no partition could move to a member of its topic that has at least two fewer.
func TestUniformWithDifferentTopics(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		in := drawInput(t, false)
		targets := in.assign(assignorUniform)
		for topic, partitions := range in.topics {
			for i, target := range targets {
				for j, m := range in.members {
					if slices.Contains(m.topics, topic) && len(target) > len(targets[j])+1 &&
						slices.ContainsFunc(target, func(p record.Partition) bool { return slices.Contains(partitions, p) }) {
						t.Fatalf("member %d has %v of topic %d, member %d only %v", i, target, topic, j, targets[j])
					}
				}
			}
		}
	})
}

// TestRangeGivesEqualNumbers: members get the same partition numbers of topics with equally many partitions, for joins.
func TestRangeGivesEqualNumbers(t *testing.T) {
	in := &assignorInput{topics: [][]record.Partition{{10, 11, 12, 13, 14}, {20, 21, 22, 23, 24}}}
	for range 3 {
		in.members = append(in.members, assignorMember{topics: []int{0, 1}})
	}
	if got := fmt.Sprint(in.assign(assignorRange)); got != "[[10 11 20 21] [12 13 22 23] [14 24]]" {
		t.Error(got)
	}
}
