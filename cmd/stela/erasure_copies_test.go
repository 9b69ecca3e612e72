package main

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/offline"
	"github.com/stela-db/stela/tests/testcluster"
)

// withRestoredCopy returns a shell whose cluster has the topics people and people-restored, and the backup's location.
func withRestoredCopy(t *testing.T) (*shell, string) {
	t.Helper()
	s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
	s.expect(0, "", "topic create people -p 1 -c eventstore.enable=true")
	s.expect(0, "secret\n", "produce people")
	s.expect(0, "ada:secret\nbob:kept\n", "produce -k : people")
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "topic restore people --from "+location)
	return s, location
}

func TestErasureNamesRestoredCopies(t *testing.T) {
	s, _ := withRestoredCopy(t)
	s.expect(0, "ada:secret\ncy:secret\n", "produce -k : people")
	s.expect(0, "secret\n", "produce people")
	s.expect(1, "", "stream erase people ada --before end", "remains in topic people-restored;", "erase it there too")
	s.expect(1, "", "stream erase people ada --wait-only -o json", `"remainsIn"`, "people-restored")
	s.expect(0, "", "stream erase people-restored ada --before end")
	s.expect(0, "", "stream erase people ada --wait-only")

	s.expect(1, "", "stream erase-record people-restored -p 0 --offset 0", "remains in topic people;")
	s.expect(0, "", "stream erase-record people -p 0 --offset 0")

	// The copy has never had these.
	s.expect(0, "", "stream erase people cy --before end")
	s.expect(0, "", "stream erase-record people -p 0 --offset 5")
	s.wantOnly("people", "kept")
	s.wantOnly("people-restored", "kept")
}

func TestRestoreOfACopyRepeatsTheErasuresOfItsOriginal(t *testing.T) {
	s, location := withRestoredCopy(t)
	s.expect(0, "ada:own\n", "produce -k : people-restored")
	s.expect(0, "ada:secret\n", "produce -k : people")
	var created struct{ Point string }
	if err := json.Unmarshal([]byte(s.expect(0, "", "backup create -o json "+location)), &created); err != nil {
		t.Fatal(err)
	}
	s.expect(0, "", "topic delete people-restored")
	s.expect(0, "", "stream erase people ada --before end")
	s.expect(0, "", "stream erase-record people -p 0 --offset 0")
	restore := "topic restore people-restored --from " + location + " --as "
	s.expect(0, "", restore+"again")
	s.wantOnly("again", "kept", "own")
	s.expect(0, "", "topic delete again")

	s.expect(0, "", "backup create "+location)
	data := filepath.Join(t.TempDir(), "data")
	s.expect(0, "", "restore --from "+location+" --data "+data+" --at "+created.Point)
	files, err := offline.Open(offline.Config{Dir: data})
	if err != nil {
		t.Fatal(err)
	}
	var values string
	_, err = files.Export(t.Context(), "people-restored", func(r *recordline.Record) error {
		values += string(r.Value)
		return nil
	})
	if err := errors.Join(err, files.Close()); err != nil || strings.Contains(values, "secret") || !strings.Contains(values, "keptown") {
		t.Errorf("in the restored cluster, the copy has %q: %v", values, err)
	}

	s.expect(0, "", "topic delete people")
	s.expect(0, "", restore+"last")
	s.wantOnly("last", "kept", "own")
}

func TestErasureDoesNotNameATopicForItsOwnEvents(t *testing.T) {
	s, _ := withRestoredCopy(t)
	for _, topic := range []string{"people", "people-restored"} {
		s.expect(0, "ada:own\ncy:own\ndee:own\n", "produce -k : "+topic)
	}
	s.expect(0, "", "stream erase people cy --before end")
	s.expect(0, "", "stream erase people-restored dee --before end")
	s.expect(1, "", "stream erase people ada --before end", "remains in topic people-restored;")
	s.expect(0, "", "stream erase people-restored ada --before 1")
	s.expect(0, "", "stream erase people ada --wait-only")
}

func TestErasureLinksTopicsByTheirIDs(t *testing.T) {
	s, location := withRestoredCopy(t)
	s.expect(0, "", "topic delete people")
	s.expect(0, "", "topic create people -p 1 -c eventstore.enable=true")
	s.expect(0, "ada:unrelated\n", "produce -k : people")
	s.expect(0, "", "stream erase people ada --before end")

	s.expect(0, "", "topic delete people")
	s.expect(0, "", "topic restore people --as people --from "+location)
	s.expect(1, "", "stream erase people bob --before end", "remains in topic people-restored;")
}

func TestErasureNamesOrdinaryRelatives(t *testing.T) {
	for _, topics := range [][2]string{{"people", "people-restored"}, {"people-restored", "people"}} {
		converted, ordinary := topics[0], topics[1]
		t.Run(ordinary, func(t *testing.T) {
			s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
			s.expect(0, "", "topic create people -p 1")
			s.expect(0, "ada:secret\n", "produce -k : people")
			s.expect(0, "", "backup create "+location)
			s.expect(0, "", "topic restore people --from "+location)
			s.expect(0, "", "topic alter "+converted+" -c eventstore.enable=true")
			s.expect(1, "", "stream erase "+converted+" ada --before end", "remains in topic "+ordinary+";", "converted", "delete")
			s.expect(0, "", "topic alter "+ordinary+" -c eventstore.enable=true")
			s.expect(1, "", "stream erase "+converted+" ada --wait-only", "remains in topic "+ordinary+";")
			s.expect(0, "", "stream erase "+ordinary+" ada --before end")
		})
	}
}

func TestOnlyARestoredEventStoreNeedsDescribeOnItsOriginal(t *testing.T) {
	s, location := shellAt(t, testcluster.Embedded(t, 1, func(c *server.Config) { c.Auth = server.AuthOptional })), t.TempDir()
	password := s.write("password", "secret")
	s.expect(0, "", "user set ops --new-password "+password)
	s.expect(0, "", "topic create clicks -p 1")
	s.expect(0, "", "topic create people -p 1 -c eventstore.enable=true")
	for _, topic := range []string{"clicks", "people"} {
		s.expect(0, "ada:kept\n", "produce -k : "+topic)
		s.expect(0, "", "backup create "+location)
		s.expect(0, "", "topic restore "+topic+" --as copy-"+topic+" --from "+location)
	}
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "acl allow ops all --topic copy-*")
	flags := " --from " + location + " --user ops --password-file " + password
	s.expect(0, "", "topic restore copy-clicks"+flags, "erased in topic clicks may return")
	s.expect(1, "", "topic restore copy-people"+flags, "erased", "needs Describe on that topic")
	s.expect(0, "", "acl allow ops describe --topic people")
	s.expect(0, "", "topic restore copy-people"+flags)
}

func TestErasureInACopyLeavesTheLettersOfAnotherTopic(t *testing.T) {
	s, location := withRestoredCopy(t)
	s.expect(0, "", "topic delete people people-restored")
	s.expect(0, "", "topic create people -p 1 -c eventstore.enable=true")
	s.expect(0, "cy:first\ncy:second\n", "produce -k : people") // The second has the offset of ada's event.
	s.expect(0, "", "queue create mailer -t people")
	s.expect(0, "", "queue receive mailer -n 1")
	s.expect(0, "", "queue receive mailer -n 1 --reject --error harmless")
	s.await("topic export dlq.mailer", "harmless")
	s.expect(0, "", "topic restore people --from "+location)
	s.expect(0, "", "stream erase people-restored ada --before end")
	s.wantOnly("dlq.mailer", "harmless")
}

func TestErasureReachesTheLettersAboutARestoredTopic(t *testing.T) {
	// At the held level, the cluster does not record the deletion.
	for name, level := range map[string]uint32{"newest level": 0, "level 10": 10} {
		t.Run(name, func(t *testing.T) {
			s := shellAt(t, testcluster.Embedded(t, 1, func(c *server.Config) { c.HoldFeatureLevel = level }))
			location := t.TempDir()
			s.expect(0, "", "topic create people -p 1 -c eventstore.enable=true")
			s.expect(0, "ada:secret\nbob:kept\n", "produce -k : people")
			s.expect(0, "", "queue create mailer -t people")
			s.expect(0, "", "queue receive mailer -n 1 --reject --error secret")
			s.expect(0, "", "queue receive mailer -n 1 --reject --error harmless")
			s.await("topic export dlq.mailer", "harmless")
			s.expect(0, "", "backup create "+location)

			// Under its old name, the topic takes its letters over.
			s.expect(0, "", "topic delete people")
			s.expect(0, "", "topic restore people --as people --from "+location)
			s.expect(0, "cy:own\n", "produce -k : people")
			s.expect(0, "", "stream erase people cy --before end")
			s.expect(0, "", "topic export dlq.mailer", "secret", "harmless")

			s.expect(0, "", "topic delete people")
			s.expect(0, "", "topic restore people --from "+location)
			s.expect(0, "", "stream erase people-restored ada --before end")
			s.wantOnly("dlq.mailer", "(erased)")

			s.expect(0, "", "topic restore people --as people --from "+location)
			s.expect(0, "", "queue redrive mailer")
			s.expect(0, "", "queue receive mailer -n 2", "kept")
		})
	}
}

func TestRestoreNamesTheChainsThatKeepErasedData(t *testing.T) {
	location := t.TempDir()
	s := shellAt(t, testcluster.Embedded(t, 1, func(config *server.Config) { config.Backup.Location = location }))
	s.await("backup list "+location, "continuous")
	var chains []struct{ Chain string }
	if err := json.Unmarshal([]byte(s.expect(0, "", "backup list -o json "+location)), &chains); err != nil {
		t.Fatal(err)
	}
	chain := filepath.Join(location, chains[0].Chain)
	s.expect(0, "", "backup verify "+chain, "works")
	s.expect(0, "", "restore --from "+location+" --data "+t.TempDir(), "stela backup forget "+chain+" --delete")
}
