package main

import (
	"strings"
	"testing"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

const withDefaults = ` -p 1 -c copy.defaults={"retention.ms":"2592000000","segment.ms":"7"} -c segment.ms=5`

// wantOwn checks which configs a topic manager finds on a topic.
func (s *shell) wantOwn(topic, want string) {
	s.t.Helper()
	var names []string
	for line := range strings.Lines(s.expect(0, "", "kafka-configs.sh --describe --bootstrap-server "+s.env["STELA_BROKERS"]+" --topic "+topic)) {
		if name, _, found := strings.Cut(line, "="); found {
			names = append(names, strings.TrimSpace(name))
		}
	}
	if got := strings.Join(names, " "); got != want {
		s.t.Errorf("topic %s sets %q, want %q", topic, got, want)
	}
}

func TestInheritedConfigsTravelWithATopic(t *testing.T) {
	s, location := shellAt(t, testcluster.Embedded(t, 1)), t.TempDir()
	s.expect(0, "", "topic create orders"+withDefaults)
	s.expect(0, "1\n", "produce orders")
	export := s.exported("orders")
	s.expect(0, export, "topic import imported")
	s.expect(0, "", "backup create "+location)
	s.expect(0, "", "topic restore --from "+location+" orders --as restored")
	for _, topic := range []string{"orders", "imported", "restored"} {
		s.wantOwn(topic, "segment.ms")
		s.expect(0, "", "topic alter "+topic+" --delete-config segment.ms,retention.ms",
			"topic "+topic+" inherits retention.ms=2592000000", "inherits segment.ms=7", "--delete-config copy.defaults")
		s.expect(0, "", "topic describe "+topic, "retention.ms 2592000000 (inherited) segment.ms 7 (inherited)")
	}
	s.expect(0, export, "topic import chosen -c retention.ms=2592000000")
	s.wantOwn("chosen", "retention.ms segment.ms")
}

func TestStelasOwnConfigsAreInherited(t *testing.T) {
	s := shellAt(t, testcluster.Embedded(t, 1, func(c *server.Config) { c.BrokerConfigs = map[string]string{"eventstore.topics": "ledger"} }))
	s.expect(0, `{"value":"old","time":"2001-01-01T00:00:00Z"}`+"\n", "topic import old", "retention is off")
	s.wantOwn("old", "")
	s.expect(0, "", "topic describe old", "retention.ms -1 (inherited)")

	s.expect(0, "", "topic create ledger")
	s.wantOwn("ledger", "")
	s.expect(0, s.exported("ledger"), "topic import moved")
	s.expect(1, "", "topic alter moved --delete-config eventstore.enable", "cannot be undone")
	s.expect(0, s.exported("ledger"), "topic import plain -c eventstore.enable=false")
	s.expect(0, "", "topic describe plain", "eventstore.enable false", "retention.ms -1 (inherited)")

	s.expect(0, "", "topic create closed -c copy.source=old")
	s.wantOwn("closed", "")
	s.expect(0, "", "topic describe closed", "copy.source old")
	s.expect(0, "", "kafka-configs.sh --alter --bootstrap-server "+s.env["STELA_BROKERS"]+" --topic closed --delete-config copy.source")
	s.expect(0, "1\n", "produce closed")
}
