package meta

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// describedAs returns the configs of a topic that have a source, as words of the form name=value.
func describedAs(m *StateMachine, topic string, source ConfigSource) string {
	var words []string
	for _, e := range m.View().DescribeTopic(m.View().TopicByName(topic)) {
		if e.Source == source {
			words = append(words, e.Name+"="+*e.Value)
		}
	}
	return strings.Join(words, " ")
}

func TestEventStoresSurviveTopicManagers(t *testing.T) {
	const store, unlimited = "cleanup.policy=delete eventstore.enable=true ", "retention.bytes=-1 retention.ms=-1"
	managers := map[string]func(*StateMachine, Resource) error{
		"replace": func(m *StateMachine, r Resource) error { return replace(t, m, r, Setting{keySegmentMs, new("5")}) },
		"delete": func(m *StateMachine, r Resource) error {
			changes := []ConfigChange{{keySegmentMs, ConfigSet, new("5")}}
			for word := range strings.FieldsSeq(describedAs(m, r.Name, SourceTopic)) {
				name, _, _ := strings.Cut(word, "=")
				changes = append(changes, ConfigChange{Name: name, Operation: ConfigDelete})
			}
			return alter(t, m, r, changes...)
		},
	}
	for how, manage := range managers {
		m := newMachine(t, func(c *Config) { c.BrokerConfigs = map[string]string{KeyEventStoreTopics: "named"} })
		mustCreate(t, m, topicWith("older", KeyEventStore, "true", KeyCleanupPolicy, "delete", KeyRetentionBytes, "-1", KeyRetentionMs, "-1"))
		mustCreate(t, m, topicWith("declared", KeyEventStore, "true"), topicWith("named"), topicWith("tagged", KeyEventTags, "true"),
			topicWith("migrated", "copy.defaults", `{"eventstore.enable":"false","retention.ms":"5"}`))
		converted := do(t, m, &IncrementalAlterConfigs{
			Resources:   []ChangeConfigs{{Resource{ResourceTopic, "migrated"}, []ConfigChange{{KeyEventStore, ConfigSet, new("true")}}}},
			Conversions: map[string]ConversionCheck{"migrated": {Topic: m.View().TopicByName("migrated").ID, Partitions: 1}},
		})
		if err := converted.(*AlterConfigsResult).Resources[0].Err; err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]struct{ own, inherited string }{
			"older":    {store + unlimited, store + unlimited},
			"declared": {"eventstore.enable=true", store + unlimited},
			"migrated": {"eventstore.enable=true", store + unlimited},
			"named":    {"", store + unlimited},
			"tagged":   {"eventstore.tags=true", store + "eventstore.tags=true " + unlimited},
		} {
			if got := describedAs(m, name, SourceTopic); got != want.own {
				t.Errorf("topic %s sets %q, want %q", name, got, want.own)
			}
			err := manage(m, Resource{ResourceTopic, name})
			own, inherited := describedAs(m, name, SourceTopic), describedAs(m, name, SourceDynamicCluster)
			if err != nil || own != "segment.ms=5" || inherited != want.inherited {
				t.Errorf("%s: topic %s sets %q and inherits %q: %v", how, name, own, inherited, err)
			}
			err = alter(t, m, Resource{ResourceTopic, name}, ConfigChange{Name: "copy.defaults", Operation: ConfigDelete})
			if o := m.View().TopicByName(name).Options; err != nil || !o.EventStore || o.Tags != (name == "tagged") || o.RetentionMs != -1 {
				t.Errorf("%s: without its defaults, topic %s has the options %+v: %v", how, name, o, err)
			}
			if err := alter(t, m, Resource{ResourceTopic, name}, ConfigChange{KeyEventStore, ConfigSet, new("false")}); !errors.Is(err, ErrPolicyViolation) {
				t.Errorf("%s: undoing event store %s: %v", how, name, err)
			}
		}
	}
}

func TestInheritedValuesRankBetweenTopicAndBrokers(t *testing.T) {
	m, topic := newestMachine(t, nil), Resource{ResourceTopic, "t"}
	mustCreate(t, m, topicWith("t", "copy.defaults", `{"retention.ms":"2","cleanup.policy":"compact","min.insync.replicas":"3"}`))
	for _, step := range []struct {
		resource Resource
		change   ConfigChange
		want     int64
	}{
		{Resource{ResourceBroker, ""}, ConfigChange{brokerRetentionMs, ConfigSet, new("3")}, 2},
		{topic, ConfigChange{KeyRetentionMs, ConfigSet, new("1")}, 1},
		{topic, ConfigChange{KeyRetentionMs, ConfigDelete, nil}, 2},
		{topic, ConfigChange{KeyCleanupPolicy, ConfigAppend, new("delete")}, 2},
		{topic, ConfigChange{"copy.defaults", ConfigDelete, nil}, 3},
	} {
		var snapshot bytes.Buffer
		restored := New(Config{Nodes: 3})
		if err := errors.Join(alter(t, m, step.resource, step.change), m.Export(&snapshot), restored.Import(&snapshot)); err != nil {
			t.Fatal(err)
		}
		o := restored.View().TopicByName("t").Options
		if o.RetentionMs != step.want || !o.Compact || step.want < 3 && (o.MinInsyncReplicas != 3 || !o.MinInsyncEnforced) {
			t.Errorf("after %+v, the options are %+v", step.change, o)
		}
	}
}

func TestInvalidDefaultsAreRejected(t *testing.T) {
	m := newestMachine(t, nil)
	for _, defaults := range []string{
		"retention.ms=1", `{"retention.ms":1}`, `{"retention.ms":"soon"}`, `{"unknown":"1"}`, `{"copy.source":"old"}`, `{"copy.defaults":"{}"}`,
	} {
		if err := create(t, m, topicWith("t", "copy.defaults", defaults, KeyRetentionMs, "5"))[0].Err; !errors.Is(err, ErrInvalidConfig) {
			t.Errorf("%s: %v", defaults, err)
		}
	}
}
