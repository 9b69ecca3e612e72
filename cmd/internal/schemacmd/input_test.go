package schemacmd

import "testing"

func TestParseReference(t *testing.T) {
	for text, want := range map[string]reference{
		"a/b.proto":                       {"a/b.proto", "a/b.proto", 0},
		"a/b.proto@3":                     {"a/b.proto", "a/b.proto", 3},
		"shop.Customer=c-value@latest":    {"shop.Customer", "c-value", 0},
		"https://u@host/s?v=1=:.c:name@2": {"https://u@host/s?v=1", ":.c:name", 2},
	} {
		if got := parseReference(text); got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}
