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
	for releases, want := range map[string]Verdict{"x, x y": Safe, "x y, x -y": Safe, "x, y -x": Rejected, "x, y -x, y -x": Rejected} {
		if findings, found := Rollback(history(releases)); !found || findings.Verdict() != want {
			t.Errorf("%s: got %v, want %s", releases, findings, want)
		}
	}
	if _, found := Rollback(history("x, x")); found {
		t.Error("the first release has a rollback")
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
