package deploy

import (
	"strings"
	"testing"
)

func TestConditionsMustBeRetired(t *testing.T) {
	const rejection = `"Replace conditions" in docs/reference/older-upgrades.md, which ends with c.RetireCall("a")`
	for releases, want := range map[string]string{
		"x call:a, x":                      rejection,
		"x call:a call:b, x -call:b":       rejection,
		"x call:a, x -call:a, x call:a, x": rejection, // An old instance has started again.
		"x call:a, x -call:a":              "refold",
		"x call:a, x -call:a, x":           "safe",
		"x call:a, x, x y":                 "refold", // Version 0.7 has checked the removal.
	} {
		if got := findingsOf(history(releases)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", releases, got, want)
		}
	}
}

// Another instance has recorded the release in a new checkpoint topic, so only the directory has the condition.
func TestConditionsInTheDirectoryMustBeRetired(t *testing.T) {
	for _, shape := range []string{"call a true int\n\nentity a", release("x call:a").Shape(), "entity a\ntimer a"} {
		for releases, want := range map[string]Verdict{"x, x": Rejected, "x, x -call:a": Safe, "x -call:a, x": Safe} {
			c := history(releases)
			if c.Stored = ParseShape(shape).Conditions(); c.Stored[0].Kind == Timer {
				want = Rejected
			}
			if got := findingsOf(c); !strings.HasPrefix(got, want.String()) {
				t.Errorf("%s with the shape %q: got %s, want %s", releases, shape, got, want)
			}
		}
	}
}

func TestConditionsOfAnEntityWithoutItsOldestEvents(t *testing.T) {
	for rows, want := range map[string]Verdict{"call a true int\n\nentity a\nfrom-now call:a": Rejected, "call a true int\n\nentity a int\nfrom-now call:a\ntimer b": Safe} {
		c := history("x call:a, x -call:a")
		c.Trimmed, c.Past[0].Rows, c.Release.Rows = true, rows, "entity a int"
		if got := findingsOf(c); !strings.HasPrefix(got, want.String()) {
			t.Errorf("%q: got %s, want %s", rows, got, want)
		}
	}
}

// The line that has retired a condition must not give up the pending calls that have taken over its name.
func TestRetiredConditionPassesOnItsName(t *testing.T) {
	c := history("x call:a, x -call:a, x -call:a")
	c.Past[1].Outbox = map[string]string{"call:a": "{}"}
	if got := findingsOf(Component{Release: c.Past[1], Past: c.Past[:1]}); !strings.HasPrefix(got, "refold") {
		t.Errorf("got %s", got)
	}
	if len(c.Undeclared()) != 1 {
		t.Error("the call counts as retired")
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
		"x call:a, x started call:a, x -started -call:a":            rejection,
		"x call:a, x started call:a, x started -call:a":             "refold",
		"x call:a, x started call:a, x started -call:a, x -started": "refold",
		"x y call:a, x y started call:a, x started -y -call:a":      "refold",
	} {
		if got := findingsOf(changingOver(releases)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", releases, got, want)
		}
	}
}
