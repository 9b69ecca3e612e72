package main

import (
	"strings"
	"testing"

	"github.com/stela-db/stela/services/shop/api"
)

// TestArticles checks that an unknown article is an error.
func TestArticles(t *testing.T) {
	for _, test := range []struct{ names, found, missing string }{
		{"", "A B A", ""},
		{"A", "A A", ""},
		{"X B", "B", "no such article: X"},
		{"X", "", "no such article: X"},
	} {
		found, err := articles([]api.StockView{{SKU: "A"}, {SKU: "B"}, {SKU: "A"}}, strings.Fields(test.names))
		var names []string
		for _, s := range found {
			names = append(names, s.SKU)
		}
		if got := strings.Join(names, " "); got != test.found || (err == nil) != (test.missing == "") || err != nil && !strings.Contains(err.Error(), test.missing) {
			t.Errorf("%q: %s, %v", test.names, got, err)
		}
	}
}
