package admin

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

func diagnose(nodes []Report, shards []ShardHealth) Diagnosis {
	d, _ := (&observations{nodes: nodes, shards: shards}).diagnose()
	return d
}

func TestOneProblemHidesNoOther(t *testing.T) {
	seen := observations{
		nodes: []Report{
			{Node: 1, State: NodeReady, BackupAge: time.Second, safeguards: []string{"--certs"}, knowsSafeguards: true},
			{Node: 2, State: NodeReady, ClockAhead: time.Hour, knowsSafeguards: true},
			{Node: 3, State: NodeUnreachable},
		},
		shards: []ShardHealth{{Leader: -1, InSync: []int32{1, 2}}}, racks: []string{"a", "a", "b"},
		advice: Diagnosis{Summary: "A flag is wrong.", NextStep: "Change it."}, retentionPaused: true,
	}
	d, problems := seen.diagnose()
	if want := (Diagnosis{Unavailable, "A flag is wrong.", "Change it."}); d != want {
		t.Errorf("got %+v, want %+v", d, want)
	}
	maps.DeleteFunc(problems, func(_ string, found bool) bool { return !found })
	want := []string{"backup-not-on-all-nodes", "clock-wrong", "crowded-rack", "more-open", "no-leader", "retention-paused", "unreachable", "wrong-setup"}
	if got := slices.Sorted(maps.Keys(problems)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTwoRacksMayHaveAStandby(t *testing.T) {
	for racks, want := range map[string]bool{"aab": true, "aaa": false, "aaabc": false} {
		seen := observations{racks: strings.Split(racks, "")}
		if summary, _ := seen.findCrowdedRack(); !strings.Contains(summary, "three racks") || strings.Contains(summary, "standby") != want {
			t.Errorf("with the racks %s, the summary is %q", racks, summary)
		}
	}
}
