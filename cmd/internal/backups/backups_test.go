package backups

import (
	"strings"
	"testing"
)

func TestSplitChain(t *testing.T) {
	const chain, other = "20260101T000000.000Z-abcdefgh", "20260202T000000.000Z-abcdefgh"
	for location, want := range map[string][2]string{
		"backups":                    {"backups", ""},
		chain:                        {".", chain},
		"/backups/" + chain + "/":    {"/backups/", chain},
		"s3://b/" + chain + "?a=x/y": {"s3://b/?a=x/y", chain},
	} {
		if parent, name := SplitChain(location); [2]string{parent, name} != want {
			t.Errorf("%s: %q and %q, want %q", location, parent, name, want)
		}
		if parent, name := SplitChain(WithChain(location, other)); name != other || strings.TrimSuffix(parent, "/") != strings.TrimSuffix(want[0], "/") {
			t.Errorf("%s: the other chain is %q in %q", location, name, parent)
		}
	}
}
