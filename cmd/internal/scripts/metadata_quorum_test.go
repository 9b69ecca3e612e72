package scripts

import (
	"regexp"
	"strings"
	"testing"
)

// TestQuorumWithStoppedNode: a node without lag shows by its times, whatever the clock of this machine says.
func TestQuorumWithStoppedNode(t *testing.T) {
	var q quorum
	for i, at := range []int64{10_000, 9900, 2000} {
		q.CurrentVoters = append(q.CurrentVoters, replicaState{ReplicaID: int32(i + 1), LogEndOffset: 7, LastFetchTimestamp: at, LastCaughtUpTimestamp: at})
	}
	q.LeaderID, q.leader = 1, q.CurrentVoters[0]
	var out strings.Builder
	q.printStatus(&out, "cluster")
	q.printReplication(&out, true)
	if want := `(?s)MaxFollowerLagTimeMs: +8000\n.*\t0 ms ago.*\t100 ms ago.*\t8000 ms ago`; !regexp.MustCompile(want).MatchString(out.String()) {
		t.Errorf("printed\n%s\nwant %s", &out, want)
	}
}
