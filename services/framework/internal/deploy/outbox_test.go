package deploy

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A new entity decides on all past inputs, so its handlers would start the calls that another entity has made.
func TestStartedCallsAreNotRepeatedByANewEntity(t *testing.T) {
	entity := func(name, event string, effects ...string) Description {
		d := Description{
			Name: name, Topic: name, Rows: "rows", Events: map[string]Event{event: {}}, Outbox: map[string]string{},
			Reads: []Read{{Input: Input{"orders", "placed"}}},
		}
		for _, effect := range effects {
			d.Outbox[effect] = "{}"
		}
		return d
	}
	old, late := entity("billing", "billed", "call:charge"), entity("payments", "paid", "call:charge")
	late.Reads[0].Start = new(time.Now())
	for i, test := range []struct {
		added, other Description
		want         string
	}{
		{entity("invoices", "billed", "call:charge"), old, `RenamedFrom("billing")`},
		{entity("payments", "paid", "call:charge"), entity("billing", "billed"), "StartAt"},
		{entity("payments", "paid", "call:charge"), old, ""},
		{entity("payments", "paid", "call:mail"), entity("billing", "billed"), ""},
		{late, entity("billing", "billed"), ""},
	} {
		findings := Compare(Program{
			Components: []Component{{Release: test.added, Records: map[string]int64{"orders": 1}}},
			Outsiders:  func() []Component { return []Component{{Release: test.other, Past: []Description{old, test.other}}} },
		})[0]
		if (findings.Verdict() == Rejected) != (test.want != "") || !strings.Contains(fmt.Sprint(findings), test.want) {
			t.Errorf("case %d: the findings are %v, want %q", i, findings, test.want)
		}
	}
}

func TestRemovedCallDoesNotLimitTheRollback(t *testing.T) {
	old := Description{Name: "billing", Topic: "billing", Rows: "rows", Outbox: map[string]string{"call:charge": "{}"}}
	removed := old
	removed.Outbox = nil
	if results, _ := Rollback(Program{Components: []Component{{Release: removed, Past: []Description{old}}}}); len(results[0]) > 0 {
		t.Errorf("the findings are %v", results[0])
	}
}

// changingOver is history, but each release after the first also has a call that its handlers can start.
func changingOver(text string) Component {
	c := history(text)
	c.Release.Outbox = map[string]string{"call:collect": "{}"}
	for i := range c.Past[1:] {
		c.Past[1+i].Outbox = c.Release.Outbox
	}
	return c
}

// An instance that still has the condition would repeat the call for each new event that lacks the member.
func TestMemberOfAChangeOverOutlivesTheCondition(t *testing.T) {
	const rejection = "event e loses its member started together with a condition"
	for releases, want := range map[string]string{
		"x call:a, x started call:a, x -started":            rejection,
		"x call:a, x started call:a, x -started -call:a":    rejection,
		"x call:a, x started call:a, x started":             "refold",
		"x call:a, x started call:a, x started, x -started": "refold",
		"x y call:a, x y started call:a, x started -y":      "refold",
		"x, x, x call:a, x y call:a, x":                     "refold",
	} {
		if got := findingsOf(changingOver(releases)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", releases, got, want)
		}
	}
}

func TestEndOfAChangeOverGivesUpOnlyRetiredCalls(t *testing.T) {
	for last, want := range map[string]bool{"x": false, "x -call:a": true} {
		if got := findingsOf(changingOver("x call:a, x call:a, " + last)); strings.Contains(got, "given up") != want {
			t.Errorf("%s: got %s", last, got)
		}
	}
}
