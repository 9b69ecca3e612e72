package meta

import (
	"bytes"
	"testing"
)

// doUnmarked replays the record of a request without the marks at its end, as older releases wrote it.
func doUnmarked(t *testing.T, m *StateMachine, request Request) {
	t.Helper()
	entry := recordsOf(t, m, request)[0]
	if err := m.Replay(entry[:len(entry)-1], nil); err != nil {
		t.Fatal(err)
	}
}

func minInsync(m *StateMachine, topic string) [2]any {
	options := m.View().TopicByName(topic).Options
	return [2]any{options.MinInsyncReplicas, options.MinInsyncEnforced}
}

// A value of min.insync.replicas counts once it was set at a level at which all nodes know what it means, and also after the state
// was exported.
func TestMinInsyncReplicasCountsOnceItIsSetAgain(t *testing.T) {
	m := newMachine(t, nil)
	three := []Setting{{KeyMinInsyncReplicas, new("3")}}
	topic, all := Resource{ResourceTopic, "old"}, Resource{ResourceBroker, ""}
	doUnmarked(t, m, &CreateTopics{Topics: []CreateTopic{{Name: "old", Partitions: 1, ReplicationFactor: -1, Configs: three}}})
	doUnmarked(t, m, &AlterConfigs{Resources: []ReplaceConfigs{{all, three}}})
	mustCreate(t, m, CreateTopic{Name: "default", Partitions: 1, ReplicationFactor: -1})
	set := ConfigChange{KeyMinInsyncReplicas, ConfigSet, new("3")}
	check := func(when string, old, byDefault, created [2]any) {
		t.Helper()
		var exported bytes.Buffer
		if err := m.Export(&exported); err != nil {
			t.Fatal(err)
		}
		other := newMachine(t, nil)
		if err := other.Import(&exported); err != nil {
			t.Fatal(err)
		}
		for _, machine := range []*StateMachine{m, other} {
			if got := minInsync(machine, "old"); got != old {
				t.Errorf("%s: topic %v, wanted %v", when, got, old)
			}
			if got := minInsync(machine, "default"); got != byDefault {
				t.Errorf("%s: default %v, wanted %v", when, got, byDefault)
			}
			if machine.View().TopicByName("new") != nil && minInsync(machine, "new") != created {
				t.Errorf("%s: new topic %v, wanted %v", when, minInsync(machine, "new"), created)
			}
		}
	}
	ignored, counts := [2]any{3, false}, [2]any{3, true}
	check("before the upgrade", ignored, ignored, ignored)
	mustCreate(t, m, CreateTopic{Name: "new", Partitions: 1, ReplicationFactor: -1, Configs: three})
	check("after the upgrade", ignored, ignored, counts)
	if err := alter(t, m, topic, ConfigChange{KeyRetentionMs, ConfigSet, new("5")}); err != nil {
		t.Fatal(err)
	}
	if err := alter(t, m, all, ConfigChange{"log.retention.ms", ConfigSet, new("5")}); err != nil {
		t.Fatal(err)
	}
	check("another config was set", ignored, ignored, counts)
	if err := alter(t, m, topic, set); err != nil {
		t.Fatal(err)
	}
	check("the topic's was set again", counts, ignored, counts)
	if err := replace(t, m, all, three...); err != nil {
		t.Fatal(err)
	}
	check("the default was set again", counts, counts, counts)
	if err := alter(t, m, topic, ConfigChange{KeyMinInsyncReplicas, ConfigSet, new("2")}); err != nil {
		t.Fatal(err)
	}
	check("a majority is enough", [2]any{0, false}, counts, counts)
}

// What is set when a node starts is its own, and needs no mark.
func TestMinInsyncReplicasOfTheStart(t *testing.T) {
	m := newMachine(t, func(c *Config) { c.BrokerConfigs = map[string]string{KeyMinInsyncReplicas: "3"} })
	mustCreate(t, m, CreateTopic{Name: "t", Partitions: 1, ReplicationFactor: -1})
	if got := minInsync(m, "t"); got != [2]any{3, true} {
		t.Errorf("options %v", got)
	}
}
