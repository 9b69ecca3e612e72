package admin

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/members"
)

// Each change adds a more serious problem to those before it, and the diagnosis must name that one.
func TestDiagnosisNamesTheMostSeriousProblem(t *testing.T) {
	var nodes []Report
	for node := range int32(3) {
		nodes = append(nodes, Report{Node: node + 1, State: NodeReady, DiskBytes: 100, FreeBytes: 50})
	}
	shards := []ShardHealth{{Shard: 1, Leader: 1, InSync: []int32{1, 2, 3}}}
	for _, step := range []struct {
		change       func()
		status, says string
	}{
		{func() {}, Healthy, "All 3 nodes"},
		{func() { nodes[0].Change.State = members.Draining }, Degraded, "Node 1 is drained, and leads 0 shards"},
		{func() { nodes[1].BackupAge = time.Minute }, Degraded, "Node 1 is drained"}, // It may pass.
		{func() { nodes[1].TierHazard, nodes[1].TierDelay = "b has versioning", time.Minute }, Degraded, "Node 2 reports that b has versioning."},
		{func() { nodes[0].BackupAge = 2 * time.Minute }, Degraded, "Node 1 has a backup that is 2m0s behind"},
		{func() { nodes[1].BackupProblem = "no bucket." }, Degraded, "Node 2 cannot back up: no bucket."},
		{func() { nodes[1].ClockAhead = -time.Minute }, Degraded, "Node 2 has a clock that is off by 1m0s"},
		{func() { nodes[0].FreeBytes = 10 }, Degraded, "Node 1 has only 10 %"},
		{func() { nodes[1].TierDelay = time.Hour }, Degraded, "Node 2 has been behind with its uploads to the tier for 1h"},
		{func() { nodes[1].TierProblem = "no bucket" }, Degraded, "Node 2 has a problem with the tier: no bucket."},
		{func() { shards[0].InSync = []int32{1, 2} }, Degraded, "Node 3 is far behind"},
		{func() { nodes[1].State, nodes[1].Problem = NodeNotReady, "catching up" }, Degraded, "Node 2 is not ready: catching up"},
		{func() { nodes[1].Change.State, nodes[1].Change.Votes = members.Leaving, 1 }, Degraded, "Node 2 is leaving, and still votes in 1 of 1 shards"},
		{func() { nodes[1].Change.State, nodes[1].Change.Votes = members.Joining, 0 }, Degraded, "Node 2 is joining, and has caught up in 0 of 1 shards"},
		{func() { nodes[0].Unrepaired, nodes[1].Change.State = 1, members.Active }, Degraded, "Node 1 has damaged data"},
		{func() { nodes[2].State = NodeUnreachable }, Degraded, "Node 3 is unreachable"},
		{func() { nodes[0].Problem = "log is not writable: the disk is full" }, Unavailable, "Node 1 rejects writes"},
		{func() { shards[0].Leader = -1 }, Unavailable, "Shard 1 has no leader"},
		{func() { nodes[1].State = NodeUnreachable }, Unavailable, "Nodes 2 and 3 are unreachable"},
	} {
		step.change()
		if d := diagnose(nodes, shards); d.Status != step.status || !strings.HasPrefix(d.Summary, step.says) || (d.NextStep == "") != (d.Status == Healthy) {
			t.Errorf("got %+v, wanted %s: %s", d, step.status, step.says)
		}
	}
}

func TestOnlySettledVotersCountForTheMajority(t *testing.T) {
	for state, want := range map[members.State]string{
		members.Joining: Degraded, members.Leaving: Degraded, members.Active: Unavailable, members.Draining: Unavailable,
	} {
		nodes := []Report{{Node: 1, State: NodeReady}, {Node: 2, State: NodeUnreachable}}
		nodes[1].Change.State = state
		if d := diagnose(nodes, []ShardHealth{{Leader: 1, InSync: []int32{1}}}); d.Status != want || !strings.HasPrefix(d.Summary, "Node 2 is unreachable") {
			t.Errorf("without a node that is %s: got %+v, wanted %s", state, d, want)
		}
	}
}

func TestHealthNamesEveryNodeWithTheProblem(t *testing.T) {
	nodes := []Report{{Node: 1}, {Node: 2}, {Node: 3}}
	for i, want := range []string{"by themselves.", "Node 2 has this kind of problem too.", "Nodes 2 and 3 have this kind of problem too."} {
		nodes[i].TierProblem = "no bucket"
		if d := diagnose(nodes, nil); !strings.HasPrefix(d.Summary, "Node 1 has") || !strings.HasSuffix(d.NextStep, want) {
			t.Errorf("got %+v, wanted %q", d, want)
		}
	}
}

func TestFullDiskPointsToTheTier(t *testing.T) {
	d := diagnose([]Report{{Node: 1, Problem: "log is not writable"}, {Node: 2, TierProblem: "no bucket"}}, nil)
	if d.Status != Unavailable || !strings.Contains(d.NextStep, "node 2 reports: no bucket") {
		t.Errorf("got %+v", d)
	}
}

func TestHealthHasEveryNodesCause(t *testing.T) {
	seen := observations{nodes: []Report{
		{Node: 1, TierProblem: "no bucket", TierDelay: time.Hour, BackupProblem: "the backup is damaged"},
		{Node: 2, TierProblem: "access denied", State: NodeNotReady, Problem: "catching up"},
		{Node: 3, TierProblem: "no bucket"},
	}}
	for i, want := range [][]string{
		{"has a problem with the tier: no bucket", "reports that the backup is damaged"},
		{"has a problem with the tier: access denied"},
		{"has a problem with the tier: no bucket"},
	} {
		if got := seen.warnings(&seen.nodes[i]); !slices.Equal(got, want) {
			t.Errorf("node %d has the warnings %q, want %q", i+1, got, want)
		}
	}
	seen.nodes[1].State = ""
	const want = "Node 1 has a problem with the tier: no bucket. Node 2 has a problem with the tier: access denied."
	if d, _ := seen.diagnose(); d.Summary != want {
		t.Errorf("got %q, want %q", d.Summary, want)
	}
}

func TestHealthNamesTheNodeWithTheOddFlag(t *testing.T) {
	for locations, want := range map[string]string{
		"a,a,a": "All 3 nodes are ready and in sync.",
		"a,,a":  "All 3 nodes are ready and in sync.",
		"b,a,a": "Node 1 has --backup b, but node 2 has a.",
		",a,b":  "Node 3 has --backup b, but node 2 has a.",
		"a,b,c": "Node 2 has --backup b, but node 1 has a. Node 3 has --backup c, but node 1 has a.",
	} {
		var nodes []Report
		for i, location := range strings.Split(locations, ",") {
			nodes = append(nodes, Report{Node: int32(i + 1), backupLocation: location})
		}
		if strings.HasPrefix(want, "Node") { // The second backup can take hours, and must not hide its cause.
			nodes[2].BackupProblem = "the backup has no restore point until its first upload has finished"
		}
		if got := diagnose(nodes, nil).Summary; got != want {
			t.Errorf("%s: got %q, want %q", locations, got, want)
		}
	}
}
