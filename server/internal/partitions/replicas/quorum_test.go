package replicas

import (
	"reflect"
	"testing"
	"time"
)

// TestQuorumBetweenNodes: times arrive as ages, whatever the clocks say.
func TestQuorumBetweenNodes(t *testing.T) {
	statusAt := func(now time.Time) ShardStatus {
		s := ShardStatus{Leader: 1, Term: 2, Commit: 7, Last: 8, Followers: []FollowerStatus{{Node: 2, Voter: true, Match: 5, Lag: 3}, {Node: 3, Lag: 8}}}
		s.Followers[0].LastAppend, s.Followers[0].LastCaughtUp = now, now.Add(-time.Minute)
		return s
	}
	there, here := time.Unix(1000, 0), time.Unix(5000, 0)
	sent := statusAt(there)
	if got, err := parseQuorum(formatQuorum(&sent, there), 1, here); err != nil || !reflect.DeepEqual(got, statusAt(here)) {
		t.Errorf("got %+v, %v", got, err)
	}
}
