package deploy

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// release describes an entity by words: "call:x" is a condition, "-call:x" and "-x"
// are retired, and any other word is a member of its event.
func release(words string) Description {
	d := Description{Name: "a", Topic: "a", Rows: "entity a", Calls: map[string]bool{}}
	var members Members
	for word := range strings.FieldsSeq(words) {
		word, isRetired := strings.CutPrefix(word, "-")
		switch name, isCall := strings.CutPrefix(word, "call:"); {
		case isRetired && isCall:
			d.Retired = append(d.Retired, Item{Kind: Call, Name: name})
		case isRetired:
			d.Retired = append(d.Retired, Item{Member, name, "e"})
		case isCall:
			d.Calls[name] = false
		default:
			members = append(members, "."+name+" int")
		}
	}
	d.Events = map[string]Event{"e": {Members: members}}
	return d
}

// history returns a component whose releases are separated by commas.
func history(text string) (c Component) {
	for words := range strings.SplitSeq(text, ",") {
		c.Past = append(c.Past, release(words))
	}
	c.Release, c.Past = c.latest(), c.Past[:len(c.Past)-1]
	return c
}

// findingsOf takes it that all releases have stored events, and that none is parked and no call is pending.
func findingsOf(c Component) string {
	findings := Compare(Program{Components: []Component{c}})[0]
	findings = slices.DeleteFunc(findings, func(f Finding) bool { return f.If != nil && (f.Verdict == Safe || f.If.Fact != 0) })
	return fmt.Sprint(findings.Verdict(), findings)
}

func TestChangesOverSeveralReleases(t *testing.T) {
	for releases, want := range map[string]string{
		"x, x":                                   "safe",
		"x, X":                                   "refold",
		"x, x y, x":                              "refold",
		"x, x y, y":                              `c.RetireMember("e", "x")`,
		"x y, x, x z":                            `json:"y"`,
		"x, y -x, y z":                           "refold",
		"x, y -x, x":                             `json:"y"`,
		"a b, c d":                               "renamed b to d",
		"lines[].x lines[].y, rows[].x rows[].y": "renamed lines to rows",
		"x at.y at.z, x -at":                     "refold",
		"x at.y, x -a":                           "lost its member at.y",
	} {
		if got := findingsOf(history(releases)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", releases, got, want)
		}
	}
}

func rollbackOf(c Component) (Findings, bool) {
	results, found := Rollback(Program{Components: []Component{c}})
	return results[0], found
}

func TestRollback(t *testing.T) {
	for releases, want := range map[string]Verdict{"x, x y": Safe, "x y, x -y": Safe, "x, y -x": Rejected, "x, y -x, y -x": Safe} {
		if findings, found := rollbackOf(history(releases)); !found || findings.Verdict() != want {
			t.Errorf("%s: got %v, want %s", releases, findings, want)
		}
	}
	if _, found := rollbackOf(history("x")); found {
		t.Error("the first release has a rollback")
	}
}

// A release that has stored nothing does not block another.
func TestRejectionsThatNeedEvidence(t *testing.T) {
	for releases, needsEvidence := range map[string]bool{
		"x fax, x gift -fax, x fax": true, "x, x a, x b": true, "x, x y, x -call:a": true,
		"x a, x b": false,
	} {
		for _, isEmpty := range []bool{false, true} {
			c := history(releases)
			c.IsEmpty = isEmpty
			findings := Compare(Program{Components: []Component{c}})[0]
			if isRejected := findings.Confirmed().Verdict() == Rejected; findings.Verdict() != Rejected || isRejected == (needsEvidence || isEmpty) {
				t.Errorf("%s, empty: %t: got %v", releases, isEmpty, findings)
			}
		}
	}
}

// reading returns a component whose releases read these members of the event of entity a.
func reading(text string) Component {
	c := history(text)
	toReader := func(d Description) Description {
		return Description{Name: "b", Rows: "read model b", Reads: []Read{{Input: Input{"a", "e"}, Event: d.Events["e"]}}}
	}
	for i := range c.Past {
		c.Past[i] = toReader(c.Past[i])
	}
	c.Release = toReader(c.Release)
	return c
}

func TestReaderSwapsAMember(t *testing.T) {
	stored := func() any { return map[string]any{"price": 1, "note": ""} }
	for releases, want := range map[string]bool{
		"price, amount": true, "price, price amount, amount": true, "price, price amount": false, "price note, price, price amount": false, "price, note": false,
	} {
		findings := Compare(Program{Components: []Component{reading(releases)}})[0]
		if got := slices.ContainsFunc(findings, func(f Finding) bool { return f.Verdict == Rejected && f.If.Matches(stored, true) }); got != want {
			t.Errorf("%s: got %v", releases, findings)
		}
	}
}

func TestWriterGivesUpAMember(t *testing.T) {
	reader := reading("x tax, x tax")
	for releases, want := range map[string]Verdict{"x tax, x -tax": Rejected, "x, x tax, x -call:a": Rejected, "x, x tax, x": Refold, "x, x y": Refold, "x y tax, x -y tax": Refold} {
		together := Compare(Program{Components: []Component{history(releases), reader}})
		apart := Compare(Program{Components: []Component{history(releases)}, Outsiders: func() []Component { return []Component{reader} }})
		wantApart := want
		if history(releases).isRollback() { // Inside a program, the stored events decide.
			wantApart = Rejected
		}
		if slices.Concat(together...).Confirmed().Verdict() != want || apart[0].Confirmed().Verdict() != wantApart {
			t.Errorf("%s: got %v in one program and %v in two, want %s", releases, together, apart, want)
		}
	}
}

func TestOutsideReaderLacksANewType(t *testing.T) {
	writer, reader := history("x, x"), reading("x, x")
	writer.Release.Events = map[string]Event{"e": {Members: Members{".x int"}, Becomes: "f"}, "f": {}}
	for _, want := range []bool{true, false} {
		findings := Compare(Program{Components: []Component{writer}, Outsiders: func() []Component { return []Component{reader} }})[0]
		if strings.Contains(fmt.Sprint(findings), "b in another program reads event e and would skip f") != want {
			t.Errorf("with the reads %v: got %v", reader.Release.Reads, findings)
		}
		reader.Release.Reads = append(reader.Release.Reads, Read{Input: Input{"a", "f"}})
	}
}

func TestEntityHasLeftTheProgram(t *testing.T) {
	entity := func(name string, siblings ...string) Description {
		return Description{Name: name, Topic: name, Siblings: siblings}
	}
	together, alone := entity("orders", "invoices"), entity("orders")
	for name, c := range map[string]struct {
		orders Component
		want   Verdict
	}{
		"it runs elsewhere":     {Component{Release: alone, Past: []Description{together, alone}}, New},
		"it has stored nothing": {Component{Release: together, Past: []Description{together}, IsEmpty: true}, New},
		"it may be renamed":     {Component{Release: together, Past: []Description{together}}, Rejected},
	} {
		invoices := Component{Release: entity("invoices", "rates"), Past: []Description{entity("invoices", "orders")}}
		p := Program{Components: []Component{invoices, {Release: entity("rates", "invoices")}}, Outsiders: func() []Component { return []Component{c.orders} }}
		if got := Compare(p)[1]; got.Verdict() != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestNewReactionToATopicWithEvents(t *testing.T) {
	orders, placed := Description{Name: "orders", Topic: "orders"}, Input{"orders", "placed"}
	idle := Description{Name: "mailer", Topic: "mailer"}
	reader, next := idle, idle
	reader.Reads, next.Reads = []Read{{Input: Input{"orders", "paid"}}}, []Read{{Input: placed}}
	for name, c := range map[string]struct {
		past         []Description
		passesInside bool
	}{
		"a new entity":                 {nil, false},
		"the topic is new to it":       {[]Description{idle}, false},
		"it no longer reads the topic": {[]Description{reader, idle}, false},
		"it reads the topic":           {[]Description{reader}, true},
	} {
		mailer := Component{Release: next, Past: c.past, Unstarted: []Unstarted{{Input: placed}}}
		inside := Compare(Program{Components: []Component{mailer, {Release: orders}}})[0].Confirmed()
		apart := Compare(Program{Components: []Component{mailer}})[0].Confirmed()
		if (inside.Verdict() != Rejected) != c.passesInside || apart.Verdict() != Rejected {
			t.Errorf("%s: got %v in one program and %v in two", name, inside, apart)
		}
	}
}

func TestOnlyTheReleaseWithAChangeReadsTheTopic(t *testing.T) {
	for releases, want := range map[string]Verdict{"x, x -call:a": Rejected, "x, x, x -call:a": Safe} {
		for _, name := range []string{"e", "removed"} {
			c := history(releases)
			c.Past[0].Events[name] = Event{Members: Members{".x int32"}}
			if got := findingsOf(c); !strings.HasPrefix(got, want.String()) {
				t.Errorf("%s, event %s: got %s, want %s", releases, name, got, want)
			}
			if findings, _ := rollbackOf(c); want != Rejected && len(findings) > 0 {
				t.Errorf("%s, event %s: an earlier change limits the rollback: %v", releases, name, findings)
			}
		}
	}
}

func TestReadersOfAnUpcastEvent(t *testing.T) {
	writer := release("id cents")
	writer.Events["old"] = Event{Members: Members{".id int", ".euros int"}, Becomes: "e"}
	for readers, want := range map[string]Verdict{
		"euros, cents": New, "id, id": New, "euros cents, euros cents": New, "id euros, id euros": Rejected, "cents, cents": Rejected,
	} {
		ofOld, ofNew, _ := strings.Cut(readers, ",")
		reader := Description{Name: "b", Reads: []Read{
			{Input: Input{"a", "old"}, Event: release(ofOld).Events["e"]}, {Input: Input{"a", "e"}, Event: release(ofNew).Events["e"]},
		}}
		if got := Compare(Program{Components: []Component{{Release: reader}, {Release: writer}}})[0]; got.Verdict() != want {
			t.Errorf("%s: got %v, want %s", readers, got, want)
		}
	}
}

func TestReleaseWithoutDescription(t *testing.T) {
	const rows = "entity a"
	recorded := map[string]Members{"e": {".x int"}, "removed long ago": nil}
	for words, want := range map[string]string{"x": "safe", "x y": "refold", "y": `json:"x"`} {
		c := Component{Release: release(words)}
		c.Release.Rows = rows
		c.Past = []Description{Earlier(c.Release, "a", recorded, rows)}
		if got := findingsOf(c); !strings.Contains(got, want) || c.FoldsAsEver() != (want == "safe") {
			t.Errorf("%s: got %s, want %s; keeps its state: %t", words, got, want, c.FoldsAsEver())
		}
	}
}

func TestShapeFits(t *testing.T) {
	old, grown := release("x"), release("x")
	grown.Events["new"] = Event{}
	if !grown.Fits(old.Shape()) || old.Fits(grown.Shape()) || release("x y").Fits(old.Shape()) || old.Fits("") {
		t.Error("only an added event type may keep the state")
	}
}

func TestProbeForARenamedMember(t *testing.T) {
	p := Probe{has: Members{".by{}.Lines[].sku string"}, lacks: Members{".by{}.Lines[].id string"}}
	for line, want := range map[string]bool{`{"sku":"a"}`: true, `{"sku":"a","id":null}`: false, `{"skus":1}`: false, `{`: false} {
		var value any
		json.Unmarshal([]byte(`{"by":{"ann":{"lines":[`+line+`]}}}`), &value)
		if got := p.Matches(func() any { return value }, true); got != want {
			t.Errorf("%s: got %t", line, got)
		}
	}
}
