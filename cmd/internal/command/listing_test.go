package command

import (
	"slices"
	"strings"
	"testing"
)

// TestListingPrintsWhatPrintWould also checks that each page is printed before the next one arrives.
func TestListingPrintsWhatPrintWould(t *testing.T) {
	type item struct {
		Key  string `json:"key"`
		Data any    `json:"data"`
	}
	type document struct {
		Version int    `json:"version"`
		Items   []item `json:"items"`
		Next    string `json:"next"`
	}
	all := []item{{"<a>", map[string]any{"n": []int{1}}}, {"b", "lines\n\n"}, {"c", "\u202e"}, {"d", "end\n\n"}}
	header := []string{"KEY", "DATA"}
	tableOf := func(items []item) *Table {
		table := &Table{Header: header}
		for _, it := range items {
			table.Add(it.Key, it.Data)
		}
		return table
	}
	for _, format := range []string{"table", "json", "yaml"} {
		for _, items := range [][]item{{}, all[:1], all} {
			for name, whole := range map[string]any{"": items, "items": document{7, items, "x"}} {
				var got, want strings.Builder
				l := Listing[item]{Out: &got, Format: format, Header: header, Name: name}
				var after map[string]any
				if name != "" {
					l.Before, after = map[string]any{"version": 7}, map[string]any{"next": "x"}
				}
				for page := range slices.Chunk(items, 2) {
					before := got.Len()
					if err := l.Add(page, tableOf(page)); err != nil || got.Len() == before {
						t.Errorf("%s: a page has printed nothing: %v", format, err)
					}
				}
				if err := l.End(after); err != nil {
					t.Fatal(err)
				}
				if err := Print(&want, format, whole, tableOf(items)); err != nil || got.String() != want.String() {
					t.Errorf("%s: %v\n%s\nwant\n%s", format, err, &got, &want)
				}
			}
		}
	}
}
