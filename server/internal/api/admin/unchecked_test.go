package admin

import "testing"

func TestUncheckedSettingIsNamedWithoutDegrading(t *testing.T) {
	seen := observations{nodes: []Report{{Node: 1, State: NodeReady, TierUnchecked: "rule 1 is unchecked"}}, racks: []string{""}}
	got, problems := seen.diagnose()
	if got.Status != Healthy || got.Summary != "The node is ready, but rule 1 is unchecked." || !problems["tier-unchecked"] {
		t.Errorf("got %+v and %v", got, problems)
	}
}
