package main

import (
	"strings"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
)

func TestRejectedCommandsChangeNothing(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	s.expect(0, "", "topic create t -p 2")
	state := func() string { return s.expect(0, "", "acl list") + s.expect(0, "", "topic describe t") }
	for line, cause := range map[string]string{
		"acl allow u write --topic t --group g":            "does not apply",
		"acl deny u read idempotent-write --topic t":       "does not apply",
		"acl allow u read --topic t --host ::1 --host web": "web",
		"topic alter t -p 1 -c retention.ms=1000000":       "would not be more",
		"topic alter t -p 3 -c retention.ms=soon":          "soon",
		"topic alter t -p 3 -c eventstore.enable=true":     "event store",
	} {
		before := state()
		if output, status := s.run("", line); status == 0 || !strings.Contains(output, cause) {
			t.Errorf("stela %s: status %d, want a failure with %q\n%s", line, status, cause, output)
		}
		if after := state(); after != before {
			t.Errorf("stela %s failed, but changed\n%s\nto\n%s", line, before, after)
		}
	}
	s.expect(0, "", "acl allow v read write --topic t --group g")
	s.expect(0, "", "acl list v", "READ TOPIC t", "WRITE TOPIC t", "READ GROUP g")
}
