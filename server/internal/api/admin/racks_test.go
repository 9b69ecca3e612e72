package admin

import (
	"strings"
	"testing"
)

func TestRackWarning(t *testing.T) {
	for list, want := range map[string]string{
		"a": "ready.", "a,a": "ready.", ",,": "ready.", "a,b,c": "ready.", "a,a,b,b,c": "ready.",
		"a,b,b": `ready, but rack "b" has 2 of`, "a,a,a": `ready, but rack "a" has 3 of`, "a,b,c,c": `ready, but rack "c" has 2 of`,
	} {
		seen := observations{nodes: []Report{{Node: 1, State: NodeReady}}, racks: strings.Split(list, ",")}
		if got, _ := seen.diagnose(); got.Status != Healthy || !strings.HasPrefix(got.Summary, "The node is "+want) {
			t.Errorf("racks %s: got %+v, want %q", list, got, want)
		}
		seen.retentionPaused = true
		if got, _ := seen.diagnose(); got.Status != Degraded || strings.Contains(got.Summary, "rack") {
			t.Errorf("racks %s: a more serious problem became %+v", list, got)
		}
	}
}

func TestRackWarningWithLeaderRacks(t *testing.T) {
	for _, test := range []struct {
		racks, leaders string
		warns          bool
	}{
		{"aab", "a", false},
		{"aab", "b", false},
		{"aaaab", "a", false},
		{"aaa", "a", false},
		{"aabbc", "a", false},
		{"aabc", "a", true},
		{"aabc", "ab", true},
		{"aaabc", "a", true},
		{"aabb", "a", true},
	} {
		seen := observations{racks: strings.Split(test.racks, ""), leaderRacks: strings.Split(test.leaders, "")}
		if summary, _ := seen.findCrowdedRack(); (summary != "") != test.warns || strings.Contains(summary, "set leader.racks") {
			t.Errorf("%+v: the summary is %q", test, summary)
		}
	}
}
