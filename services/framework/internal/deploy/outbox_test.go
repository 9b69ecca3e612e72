package deploy

import (
	"fmt"
	"strings"
	"testing"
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
	old := entity("billing", "billed", "call:charge")
	for i, test := range []struct {
		added, other Description
		want         string
	}{
		{entity("invoices", "billed", "call:charge"), old, `RenamedFrom("billing")`},
		{entity("payments", "paid", "call:charge"), old, ""},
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

// Old instances go on starting calls during a rollout, so it proves nothing that none is pending before it.
func TestRenamesAreRejectedWhileNothingIsPending(t *testing.T) {
	release := func(effect, members string, retired ...Item) Description {
		return Description{Name: "billing", Topic: "billing", Rows: "rows", Outbox: map[string]string{effect: members}, Retired: retired}
	}
	const cents, amount = ".id string,.cents int omitempty,string", ".id string,.amount int"
	old, renamed := release("call:charge", cents), release("call:charge", amount)
	for name, test := range map[string]struct {
		Component
		want string
	}{
		"member":            {Component{Release: renamed}, "give the field amount the tag `json:\"cents\"`"},
		"call":              {Component{Release: release("call:debit", cents)}, `c.RenameCall("charge", "debit")`},
		"retired call":      {Component{Release: release("call:debit", cents, Item{Kind: Call, Name: "charge"})}, ""},
		"another call":      {Component{Release: release("call:mail", ".to string")}, ""},
		"timer for a call":  {Component{Release: release("timer:debit", cents)}, ""},
		"new member":        {Component{Release: release("call:charge", cents+",.amount int")}, ""},
		"removed member":    {Component{Release: release("call:charge", ".id string")}, ""},
		"entity not in use": {Component{Release: renamed, IsEmpty: true}, ""},
		"rollback":          {Component{Release: renamed, Past: []Description{renamed}}, ""},
	} {
		test.Past = append(test.Past, old)
		findings := Compare(Program{Components: []Component{test.Component}})[0].Confirmed()
		if (findings.Verdict() == Rejected) != (test.want != "") || !strings.Contains(fmt.Sprint(findings), test.want) {
			t.Errorf("%s: the findings are %v, want %q", name, findings, test.want)
		}
	}
}
