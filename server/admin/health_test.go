package admin

import (
	"strings"
	"testing"
	"time"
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
		{func() { nodes[2].State = NodeOlder }, Degraded, "Node 3 runs an older release"},
		{func() { nodes[1].ClockAhead = -time.Minute }, Degraded, "Node 2 has a clock that is off by 1m0s"},
		{func() { nodes[0].FreeBytes = 10 }, Degraded, "Node 1 has only 10 %"},
		{func() { shards[0].InSync = []int32{1, 2} }, Degraded, "Node 3 is far behind"},
		{func() { nodes[1].State, nodes[1].Problem = NodeNotReady, "catching up" }, Degraded, "Node 2 is not ready: catching up"},
		{func() { nodes[0].Unrepaired = 1 }, Degraded, "Node 1 has damaged data"},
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
