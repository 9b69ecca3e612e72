package meta

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
)

// newestMachine returns a StateMachine at the newest feature level.
func newestMachine(t *testing.T, brokerConfigs map[string]string) *StateMachine {
	t.Helper()
	m := newMachine(t, func(c *Config) { c.BrokerConfigs = brokerConfigs })
	do(t, m, &RaiseLevel{Level: NewestLevel})
	return m
}

// topicWith returns a topic of one partition with configs, given as pairs of name and value.
func topicWith(name string, pairs ...string) CreateTopic {
	topic := CreateTopic{Name: name, Partitions: 1, ReplicationFactor: -1}
	for i := 0; i < len(pairs); i += 2 {
		topic.Configs = append(topic.Configs, Setting{pairs[i], &pairs[i+1]})
	}
	return topic
}

// storeUnchecked replaces the configs of a topic without any check, as an earlier release could.
func storeUnchecked(t *testing.T, m *StateMachine, name string, configs map[string]string) {
	t.Helper()
	id := m.View().TopicByName(name).ID
	if err := m.Replay(appendConfigs(append([]byte{recordConfigs}, id[:]...), configs), nil); err != nil {
		t.Fatal(err)
	}
}

func TestEventStoreRejectsRetention(t *testing.T) {
	m := newestMachine(t, map[string]string{KeyEventStoreTopics: "matched"})
	mustCreate(t, m, topicWith("store", KeyEventStore, "true", KeyRetentionMs, "-1"))
	store := Resource{ResourceTopic, "store"}
	for _, s := range [][2]string{{KeyRetentionMs, "1000"}, {KeyRetentionMs, "0"}, {KeyRetentionBytes, "4096"}, {KeyCleanupPolicy, "compact,delete"}} {
		name, value := s[0], s[1]
		for how, err := range map[string]error{
			"create":         create(t, m, topicWith("new", KeyEventStore, "true", name, value))[0].Err,
			"create by name": create(t, m, topicWith("matched", name, value))[0].Err,
			"alter":          alter(t, m, store, ConfigChange{name, ConfigSet, &value}),
			"replace":        replace(t, m, store, Setting{KeyEventStore, new("true")}, Setting{name, &value}),
		} {
			if !errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), "event store") {
				t.Errorf("%s with %s=%s: %v", how, name, value, err)
			}
		}
	}
}

// Earlier releases stored any retention for an event store, and let users reset it to the default.
// Neither may be shown, since MirrorMaker would create the copy with it.
func TestEventStoreIsDescribedWithoutRetention(t *testing.T) {
	for name, configs := range map[string]map[string]string{
		"limits":   {KeyEventStore: "true", KeyRetentionMs: "1000", KeyRetentionBytes: "1"},
		"defaults": {KeyEventStore: "true"},
	} {
		m := newestMachine(t, map[string]string{"log.cleanup.policy": "compact", brokerRetentionBytes: "5"})
		mustCreate(t, m, topicWith("store", KeyEventStore, "true"))
		storeUnchecked(t, m, "store", configs)
		topic := m.View().TopicByName("store")
		var mirrored []string
		for _, e := range m.View().DescribeTopic(topic) {
			if !e.IsDefault() && !e.ReadOnly && e.Source != SourceStaticBroker { // MirrorMaker's filter
				mirrored = append(mirrored, e.Name+"="+*e.Value)
			}
		}
		if got, want := strings.Join(mirrored, " "), "cleanup.policy=delete retention.bytes=-1 retention.ms=-1"; got != want {
			t.Errorf("%s: MirrorMaker copies %q, want %q", name, got, want)
		}
		if o := topic.Options; !o.EventStore || o.Compact || o.RetentionMs != -1 || o.RetentionBytes != -1 {
			t.Errorf("%s: options %+v", name, o)
		}
		// Tools leave out read-only configs when they replace all others.
		if err := replace(t, m, Resource{ResourceTopic, "store"}, Setting{KeyMaxMessageBytes, new("5000")}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if got := m.View().TopicByName("store").EffectiveConfigs(); got[KeyEventStore] != "true" || got[KeyRetentionMs] != "-1" {
			t.Errorf("%s: stored %v", name, got)
		}
	}
}

func TestValuesThatKafkaAccepts(t *testing.T) {
	for _, c := range []struct {
		name, value string
		applied     func(TopicOptions) bool
	}{
		{KeyCleanupPolicy, "", func(o TopicOptions) bool { return !o.Delete && !o.Compact }},
		{KeyCleanupPolicy, " ", func(o TopicOptions) bool { return !o.Delete && !o.Compact }},
		{KeyCompressionType, "zstd ", func(o TopicOptions) bool { return o.Recompress && o.Compression.Level == 3 }},
		{KeyTimestampType, " LogAppendTime", func(o TopicOptions) bool { return o.LogAppendTime }},
	} {
		m := newestMachine(t, nil)
		if err := create(t, m, topicWith("t", c.name, c.value))[0].Err; err != nil {
			t.Errorf("%s=%q: %v", c.name, c.value, err)
		} else if o := m.View().TopicByName("t").Options; !c.applied(o) {
			t.Errorf("%s=%q: options %+v", c.name, c.value, o)
		}
	}
	m := newestMachine(t, map[string]string{brokerRetentionHours: "-2"})
	mustCreate(t, m, topicWith("subtracted"), topicWith("inherits"))
	if o := m.View().TopicByName("inherits").Options; o.RetentionMs != -1 {
		t.Errorf("negative hours keep records for %d ms", o.RetentionMs)
	}
	for name, err := range map[string]error{
		"subtracted": alter(t, m, Resource{ResourceTopic, "subtracted"}, ConfigChange{KeyCleanupPolicy, ConfigSubtract, new("delete")}),
		"inherits":   alter(t, m, Resource{ResourceBroker, ""}, ConfigChange{"log.cleanup.policy", ConfigSet, new("")}),
	} {
		if err != nil || m.View().TopicByName(name).Options.Delete {
			t.Errorf("topic %s still deletes: %v", name, err)
		}
	}
}

func TestConfigWithoutEffectSaysSo(t *testing.T) {
	for _, c := range []struct {
		pairs []string // the first one is described
		want  string   // empty if it takes effect
	}{
		{[]string{"flush.ms", "1"}, "synced to disk on a majority"},
		{[]string{KeyRetentionMs, "5"}, ""},
		{[]string{KeyRetentionMs, "5", KeyCleanupPolicy, "compact"}, "cleanup.policy"},
		{[]string{KeyRetentionBytes, "5", KeyCleanupPolicy, ""}, "cleanup.policy"},
		{[]string{KeyRetentionMs, "-1", KeyCleanupPolicy, "compact"}, ""},
		{[]string{keySegmentMs, "5"}, "compacted"},
		{[]string{keySegmentMs, "5", KeyCleanupPolicy, "compact"}, ""},
		{[]string{keyDeleteRetention, "5", KeyEventStore, "true"}, "compacted"},
		{[]string{keyZstdLevel, "5"}, "compression.type"},
		{[]string{keyZstdLevel, "5", KeyCompressionType, "zstd"}, ""},
		{[]string{KeyTimestampAfter, "5", KeyTimestampType, "LogAppendTime"}, "LogAppendTime"},
		{[]string{KeyMaxMessageBytes, "200000000"}, "63 MiB"},
	} {
		m := newestMachine(t, nil)
		if err := create(t, m, topicWith("t", c.pairs...))[0].Err; err != nil {
			t.Errorf("%q: %v", c.pairs, err)
			continue
		}
		entry := m.View().DescribeTopic(m.View().TopicByName("t"), c.pairs[0])[0]
		if _, reason, found := strings.Cut(entry.Documentation, "It has no effect"); found != (c.want != "") || !strings.Contains(reason, c.want) {
			t.Errorf("%q is documented as %q, want the reason %q", c.pairs, entry.Documentation, c.want)
		}
	}
}

func TestProtectionWithoutEffectIsRejected(t *testing.T) {
	m := newestMachine(t, nil)
	for name, value := range map[string]string{
		"ssl.client.auth": "required", "sasl.enabled.mechanisms": "SCRAM-SHA-512", "listener.name.external.ssl.keystore.location": "/keys.jks",
		"listener.name.external.plain.sasl.jaas.config": "secret",
	} {
		err := alter(t, m, Resource{ResourceBroker, "1"}, ConfigChange{name, ConfigSet, &value})
		if !errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), "no effect") {
			t.Errorf("%s=%s: %v", name, value, err)
		}
	}
}

func TestConversion(t *testing.T) {
	m := newMachine(t, nil)
	mustCreate(t, m,
		topicWith("t", KeyRetentionMs, "1000", KeyRetentionBytes, "5"), topicWith("compacted", KeyCleanupPolicy, "compact"),
		NewInternalTopic("__consumer_offsets"))
	convert := func(name string, change func(*ConversionCheck), more ...ConfigChange) error {
		check := ConversionCheck{Topic: m.View().TopicByName(name).ID, Partitions: 1}
		if change != nil {
			change(&check)
		}
		return do(t, m, &IncrementalAlterConfigs{
			Resources:   []ChangeConfigs{{Resource{ResourceTopic, name}, append(more, ConfigChange{KeyEventStore, ConfigSet, new("true")})}},
			Conversions: map[string]ConversionCheck{name: check},
		}).(*AlterConfigsResult).Resources[0].Err
	}
	rejections := map[string]error{"is compacted": convert("compacted", nil)}
	rejections["is internal"] = convert("__consumer_offsets", nil)
	rejections["try again"] = convert("t", func(c *ConversionCheck) { c.Partitions = 2 })
	rejections["changed while"] = convert("t", func(c *ConversionCheck) { c.Topic[0]++ })
	rejections["a misplaced key"] = convert("t", func(c *ConversionCheck) { c.Obstacle = "a misplaced key" })
	rejections["keeps all records"] = convert("t", nil, ConfigChange{KeyRetentionMs, ConfigSet, new("1000")})
	for want, err := range rejections {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if topic := m.View().TopicByName("t"); topic.Options.EventStore || topic.IsConverted() {
		t.Fatalf("a rejected conversion left %+v", topic)
	}
	err := errors.Join(
		convert("t", nil), convert("compacted", nil, ConfigChange{KeyCleanupPolicy, ConfigSet, new("delete")}),
		alter(t, m, Resource{ResourceTopic, "t"}, ConfigChange{KeyMinInsyncReplicas, ConfigSet, new("1")}),
		replace(t, m, Resource{ResourceTopic, "compacted"}))
	if err != nil {
		t.Fatal(err)
	}
	var snapshot strings.Builder
	restored := New(Config{})
	if err := errors.Join(m.Export(&snapshot), restored.Import(strings.NewReader(snapshot.String()))); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"t", "compacted"} {
		topic := restored.View().TopicByName(name)
		if !topic.IsConverted() || !topic.Options.EventStore || topic.Options.RetentionMs != -1 || topic.Options.RetentionBytes != -1 {
			t.Errorf("restored %+v", topic)
		}
	}
}

func TestConfigsWithoutEffectAreListed(t *testing.T) {
	m := newestMachine(t, nil)
	mustCreate(t, m, topicWith("t", "flush.ms", "1", KeyRetentionMs, "5"))
	broker := Resource{ResourceBroker, "2"}
	err := replace(t, m, broker, Setting{"log.retention.hour", new("1")}, Setting{"num.io.threads", new("4")},
		Setting{brokerMaxMessageBytes, new("200000000")}, Setting{brokerRetentionMs, new("1")})
	if err != nil {
		t.Fatal(err)
	}
	for resource, want := range map[Resource]string{
		{ResourceTopic, "t"}: "flush.ms", broker: "log.retention.hour message.max.bytes num.io.threads", {ResourceTopic, "missing"}: "",
	} {
		if got := strings.Join(slices.Sorted(maps.Keys(m.View().ConfigsWithoutEffect(resource))), " "); got != want {
			t.Errorf("%v: got %q, want %q", resource, got, want)
		}
	}
}
