package main

import "testing"

func TestAmbiguousTimesAndPathsAreRejected(t *testing.T) {
	s := newShell(t)
	t.Chdir(t.TempDir())
	for line, want := range map[string]string{
		"restore --from old --data new --at 2025122810": "write 2025-12-28T10:00",
		"restore --from old --data new --at 2199-01-01": "in the future",
		"restore --from old --data new --at 01/02/2026": "order of day and month",
		"restore --from ~ada/old --data new":            "another user's home",
		"backup list $NOWHERE/old":                      "NOWHERE, which is not set",
		"dump segment a ~ada/b":                         "another user's home",
	} {
		s.expect(2, "", line, want)
	}
}
