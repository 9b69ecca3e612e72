package meta

import (
	"errors"
	"strings"
	"testing"
)

const tiered = "remote.storage.enable true "

func machineWithTier(t *testing.T) *StateMachine {
	t.Helper()
	m := newMachine(t, func(c *Config) { c.HasTier = true })
	return m
}

func checkRejection(t *testing.T, what any, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && (!errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), want)) {
		t.Errorf("%v: got %v, want %q", what, err, want)
	}
}

func TestTieringChanges(t *testing.T) {
	for _, test := range []struct{ before, after, want string }{
		{"", tiered, ""},
		{"", tiered + "cleanup.policy compact,delete", "compacted"},
		{"", tiered + "local.retention.ms 999999999999", "before they reach the tier"},
		{"", tiered + "local.retention.bytes 2 retention.bytes 1", "before they reach the tier"},
		{"eventstore.enable true", tiered + "local.retention.ms 999999999999", ""},
		{tiered + "local.retention.ms 9", tiered + "local.retention.ms 9 retention.ms 1", "retention.ms=1 is less than local.retention.ms=9"},
		{tiered + "local.retention.ms 9", tiered + "local.retention.ms 1 retention.ms 1", ""},
		{tiered + "local.retention.ms -1 retention.ms -1", tiered + "local.retention.ms -1 retention.ms 1", "is less than"},
		{"", tiered + "local.retention.ms -1", ""},
		{tiered, tiered + "eventstore.enable true", "cannot become an event store"},
		{tiered, "remote.storage.enable false", "cannot leave"},
		// Keeping the key silently would let this request reset the retention, and delete the history.
		{tiered + "retention.ms -1", "max.message.bytes 1000", "keep remote.storage.enable=true"},
	} {
		m, after := machineWithTier(t), topicWith("new", strings.Fields(test.after)...)
		mustCreate(t, m, topicWith("t", strings.Fields(test.before)...))
		checkRejection(t, test, replace(t, m, Resource{ResourceTopic, "t"}, after.Configs...), test.want)
		if test.before == "" {
			checkRejection(t, test, create(t, m, after)[0].Err, test.want)
		}
	}
}

func TestTieringPreconditions(t *testing.T) {
	enable := ConfigChange{KeyRemoteStorage, ConfigSet, new(" TRUE")}
	m := newestMachine(t, nil)
	checkRejection(t, "create", create(t, m, topicWith("t", KeyRemoteStorage, "true"))[0].Err, "--tier")
	mustCreate(t, m, topicWith("t", KeyRemoteStorage, "false"))
	checkRejection(t, "alter", alter(t, m, Resource{ResourceTopic, "t"}, enable), "--tier")
	m = machineWithTier(t)
	mustCreate(t, m, NewInternalTopic("__audit_log"))
	checkRejection(t, "audit log", alter(t, m, Resource{ResourceTopic, "__audit_log"}, enable), "internal")
}

func TestTieringCaveats(t *testing.T) {
	for _, test := range []struct{ configs, key, want string }{
		{tiered + "local.retention.ms 0 retention.ms -1 segment.ms 1", "", ""},
		{tiered + "local.retention.bytes 0 retention.ms 604800000", "", ""},
		{tiered + "local.retention.ms 0 eventstore.enable true", "", ""},
		{"remote.storage.enable false", "", ""},
		{tiered + "local.retention.ms 0", KeyRemoteStorage, "deletes cold records after 168 hours"},
		{tiered + "retention.ms -1", KeyRemoteStorage, "three quarters full"},
		{tiered + "retention.ms 5 local.retention.ms 5", KeyRemoteStorage, "three quarters full"},
		{tiered + "retention.ms -1 local.retention.ms 5 remote.log.copy.disable true", KeyLocalMs, "disable is true"},
		{"local.retention.ms 0", KeyLocalMs, "enable is false"},
	} {
		m := machineWithTier(t)
		mustCreate(t, m, topicWith("t", strings.Fields(test.configs)...))
		got := m.View().ConfigsWithoutEffect(Resource{ResourceTopic, "t"})
		if len(got) != min(1, len(test.key)) || !strings.Contains(got[test.key], test.want) {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestTieredTopicInheritsLimitsButNotCompaction(t *testing.T) {
	m := machineWithTier(t)
	mustCreate(t, m, topicWith("t", KeyRemoteStorage, "true"))
	err := replace(t, m, Resource{ResourceBroker, ""}, Setting{"log.cleanup.policy", new("compact")}, Setting{"log.local.retention.ms", new("7")})
	if got := m.View().TopicByName("t").Options; err != nil || got.Compact || !got.Uploads || got.LocalMs != 7 {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestFirstClaimOfTheTierLasts(t *testing.T) {
	m := machineWithTier(t)
	do(t, m, &ClaimTier{ID: "first"})
	do(t, m, &ClaimTier{ID: "second"})
	loaded := m.reset()
	if err := m.View().Rows(loaded.Load); err != nil || loaded.View().TierID() != "first" {
		t.Errorf("got %q, %v", loaded.View().TierID(), err)
	}
}
