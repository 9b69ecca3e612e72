package replicas

import (
	"bytes"
	"reflect"
	"testing"
	"time"
)

// TestQuorumBetweenNodes: times arrive as ages, whatever the clocks say, and a node of an earlier release gets and gives none.
func TestQuorumBetweenNodes(t *testing.T) {
	statusAt := func(now time.Time) ShardStatus {
		s := ShardStatus{Leader: 1, Term: 2, Commit: 7, Last: 8, Followers: []FollowerStatus{{Node: 2, Voter: true, Match: 5, Lag: 3}, {Node: 3, Lag: 8}}}
		if !now.IsZero() {
			s.Followers[0].LastAppend, s.Followers[0].LastCaughtUp = now, now.Add(-time.Minute)
		}
		return s
	}
	there, here := time.Unix(1000, 0), time.Unix(5000, 0)
	sent := statusAt(there)
	if got, err := parseQuorum(formatQuorum(&sent, true, there), 1, here); err != nil || !reflect.DeepEqual(got, statusAt(here)) {
		t.Errorf("with times: %+v, %v", got, err)
	}
	earlier := []byte{4, 14, 16, 4, 2, 10, 6, 0, 0}
	if got := formatQuorum(&sent, false, there); !bytes.Equal(got, earlier) {
		t.Errorf("an earlier release gets %v, want %v", got, earlier)
	}
	if got, err := parseQuorum(earlier, 1, here); err != nil || !reflect.DeepEqual(got, statusAt(time.Time{})) {
		t.Errorf("from an earlier release: %+v, %v", got, err)
	}
}
