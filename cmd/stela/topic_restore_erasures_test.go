package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/tests/testcluster"
)

// wantOnly checks that a topic has all the kept values, and no secret.
func (s *shell) wantOnly(topic string, kept ...string) {
	s.t.Helper()
	if export := s.expect(0, "", "topic export "+topic, kept...); strings.Contains(export, "secret") {
		s.t.Errorf("topic %s has erased data:\n%s", topic, export)
	}
}

func TestTopicRestoreRepeatsTheClustersErasures(t *testing.T) {
	s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
	restore := "topic restore --from " + location + " "
	s.expect(0, "", "topic create people -p 1 -c eventstore.enable=true")
	s.expect(0, "secret\nkeyless\n", "produce people")
	s.expect(0, `"secret" "secret"`, "stream append people ada")
	s.expect(0, `"secret" "moved"`, "stream append people bob")
	s.expect(0, "cy:secret\ndee:first\neve:hers\n", "produce -k : people")
	s.expect(0, "", "queue create mailer -t people")
	s.expect(0, "", "queue receive mailer -n 1 --reject --error secret")
	s.expect(0, "", "queue receive mailer -n 1 --reject --error harmless")
	testcluster.Eventually(t, "the letters are stored", func(context.Context) error {
		if output, _ := s.run("", "topic export dlq.mailer"); !strings.Contains(output, "secret") || !strings.Contains(output, "harmless") {
			return errors.New(output)
		}
		return nil
	})
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "topic delete dlq.mailer")
	s.expect(0, `"later"`, "stream append people ada")
	for _, erase := range []string{"erase people ada --before end", "erase people bob --before 1", "erase people cy --before end", "erase-record people -p 0 --offset 0"} {
		s.expect(0, "", "stream "+erase+" --no-wait")
	}

	s.expect(0, "", restore+"people")
	s.wantOnly("people-restored", "keyless", "moved", "first", "hers")
	if events := s.expect(0, "", "stream read people-restored bob -o json", "moved"); strings.Count(events, `"record":`) != 1 {
		t.Errorf("the partly erased stream has the events\n%s", events)
	}
	s.expect(0, "", restore+"dlq.mailer")
	s.wantOnly("dlq.mailer-restored", "harmless")

	// The original is gone, and both a copy and a later topic with its name have erasures of their own.
	s.expect(0, "", "topic delete people")
	s.expect(0, "", "topic create people -c eventstore.enable=true")
	s.expect(0, "dee:second\n", "produce -k : people")
	s.expect(0, "", "stream erase people dee --before end --no-wait")
	s.expect(0, "", "stream erase people-restored eve --before end --no-wait")
	s.expect(0, "", restore+"people --as again")
	s.wantOnly("again", "keyless", "moved")
	if export := s.expect(0, "", "topic export again"); strings.Contains(export, "first") || strings.Contains(export, "hers") {
		t.Errorf("the later erasures are missing:\n%s", export)
	}
	s.expect(0, "", "topic delete people people-restored again")
	s.expect(0, "", restore+"people --as people")
	s.wantOnly("people", "keyless", "moved")

	s.env["STELA_HTTP"] = testport.Address(t)
	s.expect(1, "", restore+"people --as blind", "nothing was restored", "--http")
}

func TestTopicRestoreErasesInAConvertedTopic(t *testing.T) {
	s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
	s.expect(0, "", "topic create people -p 2")
	s.expect(0, "ada:secret\nbob:kept\n", "produce -k : people")
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "topic alter people -c eventstore.enable=true")
	s.expect(0, "", "stream erase people ada --before end --no-wait")
	s.expect(0, "", "topic restore people --from "+location)
	s.wantOnly("people-restored", "kept")
	s.expect(0, "", "topic delete people")
	s.expect(0, "", "topic restore people --as people --from "+location)
	s.wantOnly("people", "kept")
}
