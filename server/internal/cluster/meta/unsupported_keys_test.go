package meta

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestKafkaConfigs compares the catalog with the configs of Kafka 4.4, as KafkaConfig and LogConfig define them there.
func TestKafkaConfigs(t *testing.T) {
	// What is different here on purpose: the default, or whether the config can be altered while nodes run.
	differs := map[string]string{
		"group.initial.rebalance.delay.ms": "a group of one member starts soon", "group.max.size": "memory", "group.consumer.max.size": "memory", "max.connections": "memory",
		"listeners": "set by --kafka", "node.id": "set by --node", "ssl.principal.mapping.rules": "the common name is the user",
	}
	types := map[string]ConfigType{
		"boolean": TypeBoolean, "string": TypeString, "int": TypeInt, "short": TypeShort, "long": TypeLong, "double": TypeDouble,
		"list": TypeList, "class": TypeClass, "password": TypePassword,
	}
	b, err := os.ReadFile("testdata/kafka-4.4-configs.tsv")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	if len(lines) < 380 {
		t.Fatalf("%d configs", len(lines))
	}
	for _, line := range lines {
		field := strings.Split(line, "\t") // topic or broker, name, type, default, dynamic or static
		keys := TopicKeys()
		if field[0] == "broker" {
			keys = BrokerKeys()
		}
		key := findKey(keys, field[1])
		if key == nil {
			t.Errorf("%s config %s is missing", field[0], field[1])
			continue
		}
		if key.Type != types[field[2]] {
			t.Errorf("%s is of type %d, in Kafka %s", key.Name, key.Type, field[2])
		}
		value := key.Default
		if key.Null {
			value = "<null>"
		}
		same := value == strings.ReplaceAll(field[3], "<none>", "<null>") && key.Dynamic == (field[4] == "dynamic")
		if _, ok := differs[key.Name]; same == ok {
			t.Errorf("%s: default %q, dynamic %t; in Kafka %q, %q", key.Name, value, key.Dynamic, field[3], field[4])
		}
	}
}

// TestUnsupportedKeys checks that no config is both supported and not, and what DescribeConfigs says.
func TestUnsupportedKeys(t *testing.T) {
	supported := brokerKeys()
	for _, key := range unsupportedKeys() {
		if slices.ContainsFunc(supported, func(k ConfigKey) bool { return k.Name == key.Name }) {
			t.Errorf("%s is in brokerKeys: remove it from unsupported_keys.tsv", key.Name)
		}
		if !key.Null && key.Default != "" && key.Check(key.Default) != nil {
			t.Errorf("default of %s: %v", key.Name, key.Check(key.Default))
		}
	}
	for _, keys := range [][]ConfigKey{TopicKeys(), BrokerKeys()} {
		for i := range keys {
			if key := &keys[i]; (key.NoEffect != "") != strings.Contains(key.Documentation, " It has no effect here. ") {
				t.Errorf("%s has no effect (%q), but is documented as %q", key.Name, key.NoEffect, key.Documentation)
			}
		}
	}
}

// Configs without effect can be altered while nodes run if Kafka's can, and are described as they were set.
func TestAlterUnsupportedConfigs(t *testing.T) {
	m := newMachine(t, nil)
	all := Resource{ResourceBroker, ""}
	set := func(name, value string) error { return alter(t, m, all, ConfigChange{name, ConfigSet, &value}) }
	for name, value := range map[string]string{"num.io.threads": "16", "remote.log.reader.threads": "3", "my.plugin": "x"} {
		if err := set(name, value); err != nil {
			t.Error(err)
		}
	}
	for name, value := range map[string]string{"num.io.threads": "0", "queued.max.requests": "7", "process.roles": "broker"} {
		if err := set(name, value); err == nil {
			t.Errorf("%s=%s is accepted", name, value)
		}
	}
	entries := m.View().DescribeBroker("num.io.threads", "my.plugin", "num.io.threads", "unknown", "log.retention.hours")
	var names []string
	for _, e := range entries {
		names = append(names, e.Name)
	}
	if want := []string{"log.retention.hours", "my.plugin", "num.io.threads"}; !slices.Equal(names, want) {
		t.Fatalf("described %v, wanted %v", names, want)
	}
	if e := entries[2]; *e.Value != "16" || e.Source != SourceDynamicCluster || e.ReadOnly {
		t.Errorf("%+v", e)
	}
	if len(entries[0].Synonyms) != 1 || entries[0].Synonyms[0].Name != "log.retention.hours" {
		t.Errorf("synonyms %+v", entries[0].Synonyms)
	}
	if err := set("log.retention.ms", "5"); err != nil {
		t.Fatal(err)
	}
	if got := m.View().DescribeBroker("log.retention.hours")[0]; len(got.Synonyms) != 2 || got.Synonyms[0].Name != "log.retention.ms" || *got.Value != "168" {
		t.Errorf("%+v", got)
	}
	if got := m.View().DescribeCluster("num.io.threads"); len(got) != 1 || *got[0].Value != "16" {
		t.Errorf("of the cluster: %+v", got)
	}
}
