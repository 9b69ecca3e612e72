package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/tests/testcluster"
)

// onTerminal runs a command with an answer typed ahead, and returns what the terminal shows.
func (s *shell) onTerminal(line, answer string, redirected bool) (shown string, status int) {
	person, program := openTerminal(s.t)
	person.WriteString(answer + "\n")
	screen := make(chan []byte)
	go func() { // ends when the program's end is closed
		text, _ := io.ReadAll(person)
		screen <- text
	}()
	streams := &cli.Terminal{In: program, Out: program, Err: program, Getenv: s.getenv}
	if redirected {
		streams.Out = io.Discard
	}
	status = run(s.t.Context(), streams, strings.Fields(line))
	program.Close()
	return string(<-screen), status
}

func TestDeletionsAskOnATerminal(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	for _, line := range []string{
		"topic create jobs script empty -p 1", "topic create ledger -c eventstore.enable=true", "produce jobs", "produce script", "stream append ledger ada", "queue create q -t jobs",
		"topic alter jobs -c retention.bytes=-1", "cluster config set log.retention.bytes=1048576",
	} {
		s.expect(0, "1\n2\n3\n", line)
	}
	const chain = "20261122T100000.000Z-k3xq7m2a"
	s.env["STELA_YES"] = "true"
	for line, want := range map[string]string{
		"topic delete ledger":                              "deletes event store ledger",
		"topic delete empty jobs":                          "with up to 3 records",
		"topic alter jobs -c retention.ms=0":               "up to 3 records older than 0s",
		"topic alter jobs -c cleanup.policy=compact":       "all but the newest one of each key",
		"topic alter jobs --delete-config retention.bytes": "all but the newest 1.0MiB",
		"cluster config set log.retention.ms=0":            "topic jobs has up to 3 records older",
		"tier discard shard-001/7/a.events":                "including the intact ones",
		"backup forget --delete " + chain:                  "all its restore points",
		"queue delete q":                                   "drops up to 3 unsettled messages",
		"queue reset q --to end":                           "drops up to 3 unsettled messages",
		"stream erase ledger ada --before end":             "erases all 3 events",
		"stream truncate ledger ada --before 2":            "hides the first 2 events",
	} {
		if shown, status := s.onTerminal(line, "y", false); status != 1 || !strings.Contains(shown, want) || !strings.Contains(shown, "nothing was deleted") {
			t.Errorf("%s: status %d, want %q in\n%s", line, status, want, shown)
		}
	}
	s.expect(0, "", "queue list", "q jobs 3")
	for _, test := range []struct {
		line, answer string
		redirected   bool
	}{
		{line: "topic alter jobs -c retention.ms=86400000"},
		{line: "queue reset q --to start"},
		{line: "topic delete empty"},
		{line: "topic delete script", redirected: true},
		{line: "cluster config set log.retention.ms=0"}, // No topic with records inherits it now.
		{line: "topic delete jobs --yes"},
		{line: "topic delete ledger", answer: "ledger"},
	} {
		if shown, status := s.onTerminal(test.line, test.answer, test.redirected); status != 0 {
			t.Errorf("%s: status %d\n%s", test.line, status, shown)
		}
	}
}

func TestLossOfInheritedRetentionAsksOnATerminal(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	s.expect(0, "", `topic create orders -p 1 -c copy.defaults={"retention.ms":"-1"}`)
	s.expect(0, "1\n", "produce orders")
	for _, line := range []string{"cluster config set log.retention.ms=0", "topic alter orders --delete-config retention.ms"} {
		if shown, status := s.onTerminal(line, "", false); status != 0 {
			t.Errorf("%s: status %d\n%s", line, status, shown)
		}
	}
	if shown, status := s.onTerminal("topic alter orders --delete-config copy.defaults", "y", false); status != 1 || !strings.Contains(shown, "older than 0s") {
		t.Errorf("status %d\n%s", status, shown)
	}
}

func TestMoreReplicasThanNodesAskOnATerminal(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1))
	s.expect(0, "", "topic create orders -p 1 -c min.insync.replicas=1")
	for _, line := range []string{"topic create other -c", "topic alter orders -c", "cluster config set"} {
		line += " min.insync.replicas=2"
		if shown, status := s.onTerminal(line, "y", false); status != 1 || !strings.Contains(shown, "stops all writes") {
			t.Errorf("%s: status %d\n%s", line, status, shown)
		}
		s.expect(0, "1\n", "produce orders")
	}
	if shown, status := s.onTerminal("topic alter orders -c min.insync.replicas=2", "save", false); status != 0 {
		t.Errorf("status %d\n%s", status, shown)
	}
	if shown, status := s.onTerminal("topic create other -c min.insync.replicas=2", "", true); status != 0 {
		t.Errorf("in a script: status %d\n%s", status, shown)
	}
	if shown, status := s.onTerminal("topic create third --dry-run -c min.insync.replicas=2", "", false); status != 0 || !strings.Contains(shown, "stops all writes") {
		t.Errorf("a dry run: status %d\n%s", status, shown)
	}
}

func TestKafkaScriptsWarnAboutMoreReplicasThanNodes(t *testing.T) {
	c := testcluster.Embedded(t, 1)
	s := shellAt(t, c)
	for _, line := range []string{
		"kafka-topics.sh --create --topic orders --config", "kafka-configs.sh --alter --topic orders --add-config",
		"kafka-configs.sh --alter --broker-defaults --add-config",
	} {
		s.expect(0, "", line+" min.insync.replicas=2 --bootstrap-server "+c.Kafka(1), "WARN: min.insync.replicas=2 stops all writes")
	}
}
