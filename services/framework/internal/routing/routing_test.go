package routing

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestRoutesReadBack(t *testing.T) {
	name := rapid.OneOf(rapid.String(), rapid.Map(rapid.SliceOf(rapid.Byte()), func(b []byte) string { return string(b) }))
	rapid.Check(t, func(t *rapid.T) {
		id, streams := recordID{7, -1, rapid.Int64().Draw(t, "time")}, rapid.SliceOf(name).Draw(t, "streams")
		b := block{routes: map[recordID][]string{}}
		err := b.add(0, appendRoute(appendRoute(nil, id, streams), recordID{}, nil))
		if err != nil || len(b.routes) != 2 || !slices.Equal(b.routes[id], streams) {
			t.Fatalf("got %v, %v", b.routes, err)
		}
	})
}

func TestSizeOfRoutes(t *testing.T) {
	ids := []string{strings.Repeat("a", 36)}
	if Check(slices.Repeat(ids, 13_000)) != nil || Check(slices.Repeat(ids, 14_000)) == nil {
		t.Error("the limit is not between 13,000 and 14,000 UUIDs")
	}
}

// These results are a stored format: see Rule.Chooser.
func TestMemberRule(t *testing.T) {
	for value, want := range map[string]string{
		`{"id":"a"}`: "a", `{"ID" : "\u00e9"}`: "é", `{"id":"a","id":"b"}`: "b", `{"id":"a","id":null}`: "a",
		`{"id":9007199254740993}`: "9007199254740993", `{"in":{"id":"a"}}`: "fails", `{"id":null}`: "fails", `null`: "fails", ``: "fails",
		`{"id":true}`: "fails", `{"id":{}}`: "fails", `[]`: "fails", `{"id":`: "fails",
	} {
		got, err := Rule{Member: "id"}.Chooser()("key", []byte(value))
		if err != nil {
			got = "fails"
		}
		if got != want {
			t.Errorf("%s gives %q (%v), want %q", value, got, err, want)
		}
	}
}
