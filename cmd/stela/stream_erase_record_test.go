package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
)

func TestEraseRecord(t *testing.T) {
	s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
	s.expect(0, "", "topic create people -p 1 -c eventstore.enable=true")
	s.expect(0, "", "topic create plain -p 1")
	s.expect(0, "secret\nkept\n", "produce people")
	s.expect(0, "secret\n", "produce people -H ce_id=1 -H mail=secret")
	s.expect(0, `"keyed"`, "stream append people ada")
	export := s.exported("people")
	at := regexp.MustCompile(`\d{4}-\S+Z`).FindString(s.expect(0, "", "backup create "+location))

	s.expect(2, "", "stream erase-record people --offset 0", "--partition and --offset")
	s.expect(1, "", "stream erase-record people -p 0 --offset 3", "erase the stream")
	s.expect(1, "", "stream erase-record people -p 0 --offset 4", "no record at offset 4")
	s.expect(1, "", "stream erase-record people -p 1 --offset 0", "no partition 1")
	s.expect(1, "", "stream erase-record plain -p 0 --offset 0", "not an event store")
	s.expect(0, "", "stream erase-record people -p 0 --offset 2 --no-wait", "pending")
	s.expect(0, "", "stream erase-record people -p 0 --offset 0", "done")
	s.expect(0, "", "stream erase-record people -p 0 --offset 2", "done")
	wantErased := func(topic string) {
		t.Helper()
		if got := s.expect(0, "", "topic export "+topic, "kept", "keyed", `{"exported":4}`); strings.Contains(got, "secret") {
			t.Errorf("topic %s has an erased record: %s", topic, got)
		}
	}
	s.expect(0, export, "topic import people", "imported 0")
	wantErased("people")
	if testing.Short() {
		return
	}

	// Without the topic, only the backup knows of the erasures.
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "topic delete people")
	s.expect(0, "", "topic restore people --from "+location+" --at "+at)
	wantErased("people-restored")
}
