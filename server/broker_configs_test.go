package server

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/server/broker"
	"github.com/stela-db/stela/server/meta"
)

// TestBrokerConfigsTakeEffect: configs with Kafka's names have their effect, and clients see them.
func TestBrokerConfigsTakeEffect(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		config := onDisk(vfs.NewMem(), network.NewPipes())
		config.Node, config.DataShards = 7, 3
		config.BrokerConfigs = map[string]string{meta.KeyAutoCreateTopics: "false", meta.KeyNodeID: "7", meta.KeyNumPartitions: "4"}
		s := open(t, config)
		defer closeNode(t, s)
		if _, err := s.broker.Metadata().AutoCreate(t.Context(), "t"); !errors.Is(err, broker.ErrUnknownTopicOrPartition) {
			t.Errorf("a topic is created though %s is false: %v", meta.KeyAutoCreateTopics, err)
		}
		want := map[string]string{
			meta.KeyAutoCreateTopics: "false", meta.KeyNodeID: "7", meta.KeyBrokerID: "7", meta.KeyDataShards: "3", meta.KeyNumPartitions: "4",
			meta.KeyDefaultReplication: "1", meta.KeyLogDirs: DefaultData, meta.KeyListeners: "PLAINTEXT://" + s.Addresses().Kafka["PLAINTEXT"],
			meta.KeyAdvertisedListeners: "PLAINTEXT://" + s.Addresses().Kafka["PLAINTEXT"],
		}
		for _, entry := range s.broker.View().DescribeBroker() {
			if told, ok := want[entry.Name]; ok && (entry.Value == nil || *entry.Value != told) {
				t.Errorf("%s is told as %v, wanted %s", entry.Name, entry.Value, told)
			}
		}
	})
}

// TestNoAutoCreateIsReported: clients see the config that follows from Config.NoAutoCreate.
func TestNoAutoCreateIsReported(t *testing.T) {
	if !(Config{}).autoCreateTopics() || (Config{NoAutoCreate: true}).autoCreateTopics() {
		t.Error("topics are created unless that is forbidden")
	}
	bubble.Test(t, func(t *testing.T) {
		config := onDisk(vfs.NewMem(), network.NewPipes())
		config.NoAutoCreate = true
		s := open(t, config)
		defer closeNode(t, s)
		if got := s.broker.View().BrokerValue(meta.KeyAutoCreateTopics); got != "false" {
			t.Errorf("%s is told as %s", meta.KeyAutoCreateTopics, got)
		}
	})
}

func TestContradictionsAreRefused(t *testing.T) {
	for name, value := range map[string]string{
		meta.KeyAutoCreateTopics: "true", meta.KeyNodeID: "2", meta.KeyBrokerID: "2", meta.KeyDataShards: "2", meta.KeyDefaultReplication: "3",
		meta.KeyListeners: "PLAINTEXT://:9092", meta.KeyAdvertisedListeners: "PLAINTEXT://a:9092", meta.KeyLogDirs: "/somewhere",
	} {
		config := Config{NoAutoCreate: true, BrokerConfigs: map[string]string{name: value}}
		if err := config.Validate(); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s=%s: %v", name, value, err)
		}
	}
	agreeing := map[string]string{meta.KeyAutoCreateTopics: "false", meta.KeyNodeID: "1", meta.KeyDataShards: "1", meta.KeyDefaultReplication: "1"}
	if err := (Config{NoAutoCreate: true, BrokerConfigs: agreeing}).Validate(); err != nil {
		t.Errorf("what agrees: %v", err)
	}
}

// TestConfigsWithoutEffectAtTheStart: configs that need nothing here are accepted, but not those that would protect something.
func TestConfigsWithoutEffectAtTheStart(t *testing.T) {
	accepted := map[string]string{"num.io.threads": "8", "log.segment.bytes": "1073741824", "process.roles": "broker,controller", "offsets.topic.replication.factor": "3"}
	if err := (Config{BrokerConfigs: accepted}).Validate(); err != nil {
		t.Error(err)
	}
	for name, value := range map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "ssl.client.auth": "required", "sasl.enabled.mechanisms": "PLAIN",
		"security.inter.broker.protocol": "SSL", "create.topic.policy.class.name": "com.example.Policy", "log.dir": "/data", "num.io.threads": "0",
	} {
		if err := (Config{BrokerConfigs: map[string]string{name: value}}).Validate(); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s=%s: %v", name, value, err)
		}
	}
}

// TestEveryBrokerConfigIsRead: every key is used somewhere in the code, unless its documentation says that it has no effect.
func TestEveryBrokerConfigIsRead(t *testing.T) {
	constants := map[string]string{} // names of constants by value
	named := map[string]bool{}       // identifiers and texts outside the table
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			return err
		}
		table := filepath.Base(path) == "broker_keys.go"
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ValueSpec:
				if table && len(n.Values) == 1 {
					if text, ok := n.Values[0].(*ast.BasicLit); ok {
						value, _ := strconv.Unquote(text.Value)
						constants[value] = n.Names[0].Name
					}
				}
			case *ast.Ident:
				named[n.Name] = named[n.Name] || !table
			case *ast.BasicLit:
				value, _ := strconv.Unquote(n.Value)
				named[value] = named[value] || !table
			}
			return true
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range meta.BrokerKeys() {
		constant, ok := constants[key.Name]
		if !strings.Contains(key.Documentation, "no effect") && !named[key.Name] && !(ok && named[constant]) {
			t.Errorf("nothing is done with %s", key.Name)
		}
	}
}
