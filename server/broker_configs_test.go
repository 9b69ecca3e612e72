package server

import (
	"cmp"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// TestBrokerConfigsTakeEffect: configs with Kafka's names have their effect, and clients see them.
func TestBrokerConfigsTakeEffect(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		config := onDisk(vfs.NewMem(), network.NewPipes())
		config.Node, config.DataShards = 7, 3
		config.BrokerConfigs = map[string]string{meta.KeyAutoCreateTopics: "false", meta.KeyNodeID: "7", meta.KeyNumPartitions: "4"}
		s := open(t, config)
		defer closeNode(t, s)
		if _, err := s.broker.Metadata().AutoCreate(t.Context(), "t"); !errors.Is(err, apierr.ErrUnknownTopicOrPartition) {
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

// Nodes with different values would hand the shards back and forth.
func TestLeaderRacksAreNoFlag(t *testing.T) {
	err := Config{BrokerConfigs: map[string]string{meta.KeyLeaderRacks: "east"}}.validateBrokerConfigs()
	if err == nil || !strings.Contains(err.Error(), "'stela cluster config set leader.racks=east'") {
		t.Errorf("got %v", err)
	}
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
		meta.KeyAutoCreateTopics: "true", meta.KeyNodeID: "2", meta.KeyBrokerID: "2", meta.KeyDataShards: "2",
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

// The settings come from Kafka's sample server.properties and from common Docker setups.
func TestKafkaDevelopmentSettings(t *testing.T) {
	for _, c := range []struct {
		name, value string
		auth        Auth
		want        string // the value that clients see, if it is another one
		warning     string // empty for none
	}{
		{name: "allow.everyone.if.no.acl.found", value: "true", auth: AuthRequired},
		{name: "allow.everyone.if.no.acl.found", value: "false", warning: "--auth"},
		{name: "super.users", value: "User:root", warning: "--auth"},
		{name: "message.max.bytes", value: "200000000", want: "66060288", warning: "66060288"},
		{name: "max.connections", value: "2147483647", want: "1000000", warning: "1000000"},
		{name: "connections.max.idle.ms", value: "9223372036854775807", want: "31536000000", warning: "31536000000"},
		{name: "default.replication.factor", value: "3", want: "1", warning: "every node"},
		{name: "log.cleanup.policy", value: ""},
		{name: "num.io.threads", value: "8", warning: "no effect"},
		{name: "log.segment.bytes", value: "1073741824"},
		{name: "log.index.interval.bytes", value: "4096", warning: "no effect"},
		{name: "listener.security.protocol.map", value: "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT", warning: "no effect"},
		{name: "security.inter.broker.protocol", value: "PLAINTEXT", warning: "no effect"},
		{name: "listener.security.protocol.map", value: "CLIENT:SASL_PLAINTEXT", auth: AuthRequired, warning: "no effect"},
		{name: "sasl.enabled.mechanisms", value: "PLAIN", auth: AuthRequired, warning: "no effect"},
		{name: "authorizer.class.name", value: "org.apache.kafka.metadata.authorizer.StandardAuthorizer", auth: AuthRequired, warning: "no effect"},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var log strings.Builder
				config := onDisk(vfs.NewMem(), network.NewPipes())
				config.SegmentBytes, config.Auth, config.BrokerConfigs = 0, c.auth, map[string]string{c.name: c.value}
				config.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
				s := open(t, config)
				got := s.broker.View().BrokerValue(c.name)
				closeNode(t, s)
				if want := cmp.Or(c.want, c.value); got != want {
					t.Errorf("the value is %q, want %q", got, want)
				}
				if strings.Contains(log.String(), c.name) != (c.warning != "") || !strings.Contains(log.String(), c.warning) {
					t.Errorf("logged %q, want the warning %q", log.String(), c.warning)
				}
			})
		})
	}
}

func TestProtocolsThatTheFlagsDoNotProvideAreRejected(t *testing.T) {
	for _, value := range []string{"CLIENT:SSL", "A:PLAINTEXT,B:SASL_PLAINTEXT", "CLIENT:SASL_SSL"} {
		config := Config{Auth: AuthOptional, BrokerConfigs: map[string]string{"listener.security.protocol.map": value}}
		if err := config.Validate(); err == nil || !strings.Contains(err.Error(), "less protected") {
			t.Errorf("%s: %v", value, err)
		}
	}
}

func TestAllowEveryoneIfNoACLFound(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		config := onDisk(vfs.NewMem(), network.NewPipes())
		config.Auth, config.BrokerConfigs = AuthRequired, map[string]string{"allow.everyone.if.no.acl.found": "true"}
		s := open(t, config)
		defer closeNode(t, s)
		allow := func(kind access.ResourceType, pattern access.PatternType, name string) access.Row {
			return access.ACLRow(&access.ACL{
				Resource: kind, Pattern: pattern, Name: name, Principal: "User:ann", Host: "*", Operation: access.Describe, Permission: access.Allow,
			}, false)
		}
		err := s.broker.Metadata().AlterAccess(t.Context(),
			allow(access.Topic, access.Literal, "salaries"), allow(access.Topic, access.Prefixed, "hr-"), allow(access.Group, access.Literal, "*"))
		if err != nil {
			t.Fatal(err)
		}
		control, err := s.openAccess()
		if err != nil {
			t.Fatal(err)
		}
		bob := &access.Client{Principal: "User:bob", Host: "127.0.0.1"}
		for name, want := range map[string]bool{"orders": true, "salaries": false, "hr-reviews": false, access.AuditTopic: false} {
			if got := control.Authorizer.Allows(bob, access.Read, access.Resource{Type: access.Topic, Name: name}); got != want {
				t.Errorf("reading %s is allowed: %t", name, got)
			}
		}
		admin, token := access.Resource{Type: access.User, Name: "User:admin"}, access.Resource{Type: access.DelegationToken, Name: "id"}
		for o, resource := range map[access.Operation]access.Resource{access.CreateTokens: admin, access.DescribeTokens: admin, access.Describe: token} {
			if control.Authorizer.Allows(bob, o, resource) {
				t.Errorf("%s on %s gives bob a token of another user", o, resource.Type)
			}
		}
		if !control.Authorizer.AllowsSome(bob, access.Write, access.Topic) || control.Authorizer.AllowsSome(bob, access.Read, access.Group) {
			t.Error("some topic must be open, and no group")
		}
		for local, want := range map[bool]bool{true: true, false: false} {
			if got := slices.Contains(control.Authenticator.Mechanisms(false, local), access.Plain); got != want {
				t.Errorf("PLAIN without TLS from this machine (%t) is offered: %t", local, got)
			}
		}
	})
}
