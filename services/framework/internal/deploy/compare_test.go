package deploy

import (
	"fmt"
	"strings"
	"testing"
)

// release describes an entity by words: "call:x" is a call, "-call:x" and "-x" are retired, and any
// other word is a member of its event.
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

func findingsOf(c Component) string {
	findings := Compare(Program{Components: []Component{c}})[0]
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
		"call:a, , call:b":                       `c.RenameCall("a", "b")`,
		"call:a, -call:a, call:b":                "refold",
		"-call:a, call:a, call:b":                `c.RenameCall("a", "b")`,
		"call:a, call:b -call:a, call:a":         "refold",
	} {
		if got := findingsOf(history(releases)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", releases, got, want)
		}
	}
}

func TestRollback(t *testing.T) {
	for releases, want := range map[string]Verdict{"x, x y": Safe, "x y, x -y": Safe, "x, y -x": Rejected, "x, y -x, y -x": Safe} {
		if findings, found := Rollback(history(releases)); !found || findings.Verdict() != want {
			t.Errorf("%s: got %v, want %s", releases, findings, want)
		}
	}
	if _, found := Rollback(history("x")); found {
		t.Error("the first release has a rollback")
	}
}

func TestOnlyTheReleaseWithAChangeReadsTheTopic(t *testing.T) {
	for releases, want := range map[string]Verdict{"x, x call:a": Rejected, "x, x, x call:a": Refold} {
		for _, name := range []string{"e", "removed"} {
			c := history(releases)
			c.Past[0].Events[name] = Event{Members: Members{".x int32"}}
			if got := findingsOf(c); !strings.HasPrefix(got, want.String()) {
				t.Errorf("%s, event %s: got %s, want %s", releases, name, got, want)
			}
			if findings, _ := Rollback(c); want != Rejected && len(findings) > 0 {
				t.Errorf("%s, event %s: an earlier change limits the rollback: %v", releases, name, findings)
			}
		}
	}
}

func TestReadersOfAnUpcastEvent(t *testing.T) {
	writer := release("id cents")
	writer.Events["old"] = Event{Members: Members{".id int", ".euros int"}, Becomes: "e"}
	for readers, want := range map[string]Verdict{
		"euros, cents": Safe, "id, id": Safe, "euros cents, euros cents": Safe, "id euros, id euros": Rejected, "cents, cents": Rejected,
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
	const rows = "call a true int\n\nentity a"
	recorded := map[string]Members{"e": {".x int"}, "removed long ago": nil}
	for words, want := range map[string]string{"x call:a": "safe", "x y call:a": "refold", "y call:a": `json:"x"`, "x call:b": "RenameCall"} {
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
	p := Probe{gone: Members{".by{}.Lines[].sku string"}, added: Members{".by{}.Lines[].id string"}}
	for line, want := range map[string]bool{`{"sku":"a"}`: true, `{"sku":"a","id":null}`: false, `{"skus":1}`: false, `{`: false} {
		if got := p.Matches([]byte(`{"by":{"ann":{"lines":[`+line+`]}}}`), true); got != want {
			t.Errorf("%s: got %t", line, got)
		}
	}
}
