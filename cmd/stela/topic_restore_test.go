package main

import (
	"regexp"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
)

func TestTopicRestoreKeepsLaterErasures(t *testing.T) {
	if testing.Short() {
		t.Skip("it waits for two erasures")
	}
	s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
	s.expect(0, "", "topic create people -p 1 -c eventstore.enable=true")
	s.expect(0, `"secret"`, "stream append people ada")
	at := regexp.MustCompile(`\d{4}-\S+Z`).FindString(s.expect(0, "", "backup create "+location))
	s.expect(0, "", "stream erase people ada --before end --no-wait")
	s.expect(0, "", "backup create "+location)
	s = shellAt(t, testcluster.Embedded(t, 1)) // In another cluster, only the backup knows of the erasure.
	s.expect(0, "", "topic restore people --from "+location+" --at "+at, "imported 1")
	s.expect(0, "", "stream erase people-restored ada --wait-only", "1 done")
	s.expect(0, "", "topic export people-restored", `"value":null`, `"version":0,"effect":"erase"} {"exported":1}`)
}

func TestTopicRestore(t *testing.T) {
	s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
	restore := "topic restore --from " + location + " "
	transact(t, s, "paid")
	s.expect(0, "", "topic create ledger -p 2 -c eventstore.enable=true")
	s.expect(0, "1\n2\n", "stream append ledger k")
	s.expect(0, "", "stream truncate ledger k --before 1")
	export := s.exported("ledger")
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "topic delete ledger paid")
	s.expect(0, "created again\n", "produce ledger")
	s.expect(0, "", "backup create "+location)

	output := s.expect(0, "", restore+"ledger", "imported 3", "restores the deleted topic")
	s.wantExport("ledger-restored", export)
	s.expect(0, "", restore+"paid --as paid", "imported 2")
	s.expect(0, "", "topic export paid", `"committed"`, `"plain"`)
	s.expect(1, "", restore+"ledgr", "has no topic ledgr")
	s.expect(1, "", restore+"ledger --as a/b", "create topic a/b")
	if testing.Short() {
		return
	}
	s.expect(0, "", restore+"paid --as paid", "imported 0")
	s.expect(1, "", restore+"ledger --as ledger", "not an event store")
	s.expect(0, "", restore+"ledger --as again "+regexp.MustCompile(`--at \S+`).FindString(output), "imported 1")
}

func TestRestoreNamesErasuresThatItCannotApply(t *testing.T) {
	s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
	const store = " -c eventstore.enable=true"
	s.expect(0, "", "topic create converted other")
	s.expect(0, "", "topic create recreated original"+store)
	s.expect(0, "ada:secret\n", "produce -k : original") // The later topic may be a copy of this one too.
	s.expect(0, "ada:secret\n", "produce -k : converted")
	s.expect(0, "ada:secret\n", "produce -k : recreated")
	from := " --from " + location + " --at " + regexp.MustCompile(`\d{4}-\S+Z`).FindString(s.expect(0, "", "backup create "+location))
	s.expect(0, "", "topic alter converted"+store)
	s.expect(0, "", "topic delete recreated")
	s.expect(0, "", "topic create recreated"+store)
	s.expect(0, "ada:later\n", "produce -k : recreated")
	s.expect(1, "", "topic restore recreated --as recreated --append"+from, "has other events")
	s.expect(0, "", "stream erase converted ada --before end --no-wait")
	s.expect(0, "", "stream erase recreated ada --before end --no-wait")
	s.expect(0, "", "backup create "+location)

	for _, topic := range []string{"converted", "recreated"} { // The cluster knows these erasures, so they are repeated.
		s.expect(0, "", "topic restore "+topic+" --as again-"+topic+from)
		s.wantOnly("again-" + topic)
	}
	s.expect(0, "", "topic delete recreated again-recreated")
	s.expect(1, "", "topic restore recreated"+from, "--with-erased")
	s.expect(0, "", "topic restore other"+from)
	restore := "restore --data " + t.TempDir() + from
	s.expect(1, "", restore, "--with-erased")
	s.expect(0, "", restore+" --with-erased", `"ada" of topic converted before version 1`, `"ada" of topic recreated before version 1`, `only if the later topic recreated was converted or copied from this one, erase stream "ada" of topic original`)
}
