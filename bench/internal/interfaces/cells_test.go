package interfaces

import (
	"bytes"
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func testSite(t *testing.T, seed uint64) *site {
	t.Helper()
	s, err := newSite(Settings{Seed: seed}, Node{Kafka: "127.0.0.1:1", HTTP: "127.0.0.1:1", Dir: t.TempDir()}, 100)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.close)
	return s
}

func TestEachCellHasItemsAndAnEarlierBaseline(t *testing.T) {
	counts, seen := testSite(t, 1).counts, map[string]bool{"": true}
	for _, f := range features() {
		for _, c := range f.cells {
			if seen[c.name] || !seen[c.baseline] || counts[c.items] == 0 {
				t.Errorf("%s is repeated, or lacks its baseline %q or its items %q", f.nameOf(c), c.baseline, c.items)
			}
			seen[c.name] = true
		}
	}
}

func TestSelectionIncludesBaselines(t *testing.T) {
	var names []string
	for _, f := range selected(features(), regexp.MustCompile("^schemas, HTTP: read Avro")) {
		for _, c := range f.cells {
			names = append(names, f.nameOf(c))
		}
	}
	if want := []string{"records, HTTP: read records", "schemas, HTTP: read Avro"}; !slices.Equal(names, want) {
		t.Errorf("selected %q, want %q", names, want)
	}
}

func TestSeedDecidesTheData(t *testing.T) {
	data := func(seed uint64) []byte { return bytes.Join(testSite(t, seed).values, nil) }
	if !bytes.Equal(data(1), data(1)) || bytes.Equal(data(1), data(2)) {
		t.Error("the data does not follow the seed")
	}
}

func TestCellWithTooFewItemsFails(t *testing.T) {
	printOne := func(s *site, _ context.Context) error { return s.responses.WriteByte('\n') }
	_, err := testSite(t, 1).trial(t.Context(), cell{items: "streams", shows: "\n", run: printOne})
	if err == nil || !strings.Contains(err.Error(), "only 1 times for 10 items") {
		t.Errorf("the trial ended with %v", err)
	}
}
