package meta

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func entryOf(t *testing.T, entries []ConfigEntry, name string) ConfigEntry {
	t.Helper()
	i := slices.IndexFunc(entries, func(e ConfigEntry) bool { return e.Name == name })
	if i < 0 {
		t.Fatalf("%s is not described", name)
	}
	return entries[i]
}

// TestConfigsOfOlderReleases: configs that scripts for Kafka set are accepted and described, and DescribeConfigs says which have no effect.
func TestConfigsOfOlderReleases(t *testing.T) {
	m := newMachine(t, nil)
	settings := map[string]string{
		"message.downconversion.enable": "false", "message.format.version": "2.8-IV1", "remote.log.copy.disable": "true",
		"remote.log.delete.on.disable": "true", "unclean.leader.election.enable": "true",
	}
	create := CreateTopic{Name: "t", Partitions: 1, ReplicationFactor: -1}
	for name, value := range settings {
		create.Configs = append(create.Configs, Setting{name, &value})
	}
	mustCreate(t, m, create)
	mustCreate(t, m, CreateTopic{Name: "u", Partitions: 1, ReplicationFactor: -1})
	for name, value := range settings {
		if err := alter(t, m, Resource{ResourceTopic, "u"}, ConfigChange{name, ConfigSet, &value}); err != nil {
			t.Error(err)
		}
		for _, topic := range []string{"t", "u"} {
			e := entryOf(t, m.View().DescribeTopic(m.View().TopicByName(topic)), name)
			if e.Value == nil || *e.Value != value || e.Source != SourceTopic || !strings.Contains(e.Documentation, "no effect") {
				t.Errorf("topic %s: %+v", topic, e)
			}
		}
	}
	if err := alter(t, m, Resource{ResourceTopic, "u"}, ConfigChange{"message.format", ConfigSet, new("1")}); !errors.Is(err, ErrInvalidConfig) {
		t.Errorf("a topic config that Kafka does not know: %v", err)
	}
}

// TestTimestampDifference: the older config limits both directions, unless the newer ones are set.
func TestTimestampDifference(t *testing.T) {
	m := newMachine(t, nil)
	topic := Resource{ResourceTopic, "t"}
	mustCreate(t, m, CreateTopic{Name: "t", Partitions: 1, ReplicationFactor: -1, Configs: []Setting{{keyTimestampDifference, new("5000")}}})
	want := func(before, after int64, source ConfigSource) {
		t.Helper()
		known := m.View().TopicByName("t")
		e := entryOf(t, m.View().DescribeTopic(known), KeyTimestampBefore)
		if o := known.Options; o.TimestampBeforeMs != before || o.TimestampAfterMs != after || parseLong(*e.Value, 0) != before || e.Source != source || *e.Synonyms[0].Value != *e.Value {
			t.Errorf("before %d, after %d, described as %+v; wanted %d and %d", o.TimestampBeforeMs, o.TimestampAfterMs, e, before, after)
		}
	}
	want(5000, 5000, SourceTopic)
	if err := alter(t, m, topic, ConfigChange{KeyTimestampAfter, ConfigSet, new("7")}); err != nil {
		t.Fatal(err)
	}
	want(5000, 7, SourceTopic)
	if err := replace(t, m, topic); err != nil {
		t.Fatal(err)
	}
	if err := alter(t, m, Resource{ResourceBroker, ""}, ConfigChange{"log.message.timestamp.difference.max.ms", ConfigSet, new("9")}); err != nil {
		t.Fatal(err)
	}
	want(9, 9, SourceDynamicCluster)
}

// TestCustomBrokerConfigs: brokers accept unknown configs, and do not return values that may be secret.
func TestCustomBrokerConfigs(t *testing.T) {
	m := newMachine(t, nil)
	for _, r := range []Resource{{ResourceBroker, ""}, {ResourceBroker, "1"}} {
		err := alter(t, m, r, ConfigChange{"my.plugin.password", ConfigSet, new("hunter2")}, ConfigChange{"num.io.threads", ConfigSet, new("16")},
			ConfigChange{"log.retention.ms", ConfigSet, new("5")})
		if err != nil {
			t.Fatal(err)
		}
		entries := m.View().DescribeCluster()
		if r.Name != "" {
			entries = m.View().DescribeBroker()
		}
		if !slices.IsSortedFunc(entries, func(a, b ConfigEntry) int { return strings.Compare(a.Name, b.Name) }) {
			t.Errorf("%v: configs are not sorted", r)
		}
		secret := entryOf(t, entries, "my.plugin.password")
		if secret.Value != nil || !secret.Sensitive || slices.ContainsFunc(secret.Synonyms, func(s ConfigSynonym) bool { return s.Value != nil }) {
			t.Errorf("%v: a secret is described: %+v", r, secret)
		}
		threads := entryOf(t, entries, "num.io.threads")
		if threads.Value == nil || *threads.Value != "16" || threads.Sensitive || !strings.Contains(threads.Documentation, "no effect") {
			t.Errorf("%v: %+v", r, threads)
		}
	}
	if err := alter(t, m, Resource{ResourceBroker, "1"}, ConfigChange{"my.plugin.password", ConfigDelete, nil}); err != nil {
		t.Error(err)
	}
	if got := entryOf(t, m.View().DescribeBroker(), "my.plugin.password"); got.Source != SourceDynamicCluster {
		t.Errorf("after it was deleted of the broker: %+v", got)
	}
	large := strings.Repeat("x", 1<<20)
	if err := alter(t, m, Resource{ResourceBroker, ""}, ConfigChange{"my.plugin", ConfigSet, &large}); !errors.Is(err, ErrPolicyViolation) {
		t.Errorf("a megabyte: %v", err)
	}
}
