package registry

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// tests/compat reads the list, and asks for an upgrade step if it loses a route of the last release.
func TestRoutesAreListed(t *testing.T) {
	listed, err := os.ReadFile("testdata/routes.txt")
	if err != nil {
		t.Fatal(err)
	}
	var served []string
	for _, route := range Routes() {
		served = append(served, strings.ToLower(route.Method)+" "+Path+strings.ReplaceAll(route.Path, "+}", "}")+"\n")
	}
	slices.Sort(served)
	if diff := cmp.Diff(slices.Collect(strings.Lines(string(listed))), served); diff != "" {
		t.Errorf("testdata/routes.txt differs from the routes (-listed +served):\n%s", diff)
	}
}
