package meta

import (
	"slices"
	"testing"
)

// An added shard is emptier than the others, but its leader must not get a whole topic.
func TestPartitionsAreDealtOutInTurn(t *testing.T) {
	for name, test := range map[string]struct {
		before, after int32 // the topic's partitions before and after two shards are added
		want          []int // by shard
	}{
		"new topic":        {after: 24, want: []int{6, 6, 6, 6}},
		"uneven new topic": {after: 6, want: []int{1, 1, 2, 2}},
		"small new topic":  {after: 1, want: []int{0, 0, 1, 0}},
		"added partitions": {before: 4, after: 12, want: []int{3, 3, 3, 3}},
	} {
		m := newMachine(t, nil)
		mustCreate(t, m, CreateTopic{Name: "large", Partitions: 100, ReplicationFactor: -1})
		if test.before > 0 {
			mustCreate(t, m, CreateTopic{Name: "t", Partitions: test.before, ReplicationFactor: -1})
		}
		m.SetDataShards(4)
		if test.before > 0 {
			do(t, m, &CreatePartitions{Topics: []AddPartitions{{Name: "t", Count: test.after}}})
		} else {
			mustCreate(t, m, CreateTopic{Name: "t", Partitions: test.after, ReplicationFactor: -1})
		}
		got := make([]int, 4)
		for _, p := range m.View().TopicByName("t").Partitions {
			got[p.Shard-1]++
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: the shards have %v partitions, want %v", name, got, test.want)
		}
	}
}
