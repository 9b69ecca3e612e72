package httpapi_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/server/internal/security/access"
)

func TestClosedTopicsRejectWritesOverHTTP(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("plain", 1, map[string]*string{placed.SourceConfig: new("old")})
		n.createTopic("events", 1, map[string]*string{placed.SourceConfig: new("old"), "eventstore.enable": new("true")})
		for path, status := range map[string]int{"plain/records": 422, "plain/streams/k": 409, "events/streams/k": 422} {
			if got, _, text := n.request("POST", "/v1/topics/"+path, "["+event("1", "1")+"]", "Content-Type", batch); got != status || !strings.Contains(text, "stela link promote") {
				t.Errorf("%s: %d %s", path, got, text)
			}
		}
		n.says(`"closed":true`, 200, "GET", "/v1/topics?view=summary", "")
	})
}

func TestFillingAndOpeningNeedCreate(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		admin, ctx := who{certificate: true}, n.t.Context()
		n.request(admin, "POST", "/v1/topics", `{"name":"t","configs":{"copy.source":"old"}}`)
		n.addUser("alice", "secret")
		n.allow(acl("alice", "t", kadm.OpAlter))
		alice := n.kafkaAs(who{user: "alice", password: "secret"})
		defer alice.Close()
		writer := placed.NewWriter(alice)
		for _, step := range []struct {
			operation kadm.ACLOperation
			want      error
		}{{kadm.OpWrite, kerr.TopicAuthorizationFailed}, {kadm.OpCreate, nil}} {
			n.allow(acl("alice", "t", step.operation))
			found, err := writer.Partitions(ctx, "t")
			if err != nil {
				n.t.Fatal(err)
			}
			found["t"][0].TrimTo(5)
			if err := writer.Flush(ctx, found["t"]...); !errors.Is(err, step.want) {
				t.Errorf("filling with %v: %v", step.operation, err)
			}
			changes := []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: placed.SourceConfig}, {Name: "retention.ms", Value: new("1")}}
			if altered, err := kadm.NewClient(alice).AlterTopicConfigs(ctx, changes, "t"); err == nil && altered[0].Err == nil {
				t.Errorf("%v allows changing other configs", step.operation)
			}
			if err := placed.Open(ctx, alice, "t"); !errors.Is(err, step.want) {
				t.Errorf("opening with %v: %v", step.operation, err)
			}
		}
		_, _, audited := n.request(admin, "GET", "/v1/topics/"+access.AuditTopic+"/records", "")
		if strings.Count(audited, "copyOf") != 1 || strings.Count(audited, placed.SourceConfig) != 2 {
			t.Errorf("the audit log does not have the creation, the writer and the opening once each: %s", audited)
		}
	})
}

// completeCopy fills, trims and opens a closed topic as a user, and expects the same outcome each time.
func (n *securedNode) completeCopy(user, topic string, want error) {
	n.t.Helper()
	ctx, kafka := n.t.Context(), n.kafkaAs(who{user: user, password: "secret"})
	defer kafka.Close()
	writer := placed.NewWriter(kafka)
	found, err := writer.Partitions(ctx, topic)
	if err != nil {
		n.t.Fatal(err)
	}
	p := found[topic][0]
	for step, change := range map[string]func(){
		"fill": func() { p.Add(&placed.Record{Offset: p.End(), Timestamp: 1}) },
		"skip": func() { p.SkipTo(p.End() + 100) },
		"trim": func() { p.TrimTo(p.End() + 1) },
	} {
		change()
		if err := writer.Flush(ctx, p); !errors.Is(err, want) {
			n.t.Errorf("%s tries to %s %s: %v, want %v", user, step, topic, err, want)
		}
	}
	for range 2 {
		if err := placed.Open(ctx, kafka, topic); !errors.Is(err, want) || err != nil && !strings.Contains(err.Error(), "Alter or Delete") {
			n.t.Errorf("%s tries to open %s: %v, want %v", user, topic, err, want)
		}
	}
}

func TestClosedTopicBelongsToItsCreator(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		alice, bob := who{user: "alice", password: "secret"}, who{user: "bob", password: "secret"}
		for _, user := range []string{"alice", "bob"} {
			n.addUser(user, "secret")
			n.allow(acl(user, "*", kadm.OpWrite))
			n.allow(acl(user, "*", kadm.OpCreate))
		}
		kafka := n.kafkaAs(alice)
		defer kafka.Close()
		if _, err := kadm.NewClient(kafka).CreateTopics(n.t.Context(), 1, -1, map[string]*string{placed.SourceConfig: new("old")}, "kafka", "altered", "deleted"); err != nil {
			n.t.Fatal(err)
		}
		n.request(alice, "POST", "/v1/topics", `{"name":"http","configs":{"copy.source":"old"}}`)
		for _, topic := range []string{"kafka", "http"} {
			n.completeCopy("bob", topic, kerr.TopicAuthorizationFailed)
			if status, _, text := n.request(bob, "PATCH", "/v1/topics/"+topic, `{"configs":{"copy.source":null}}`); status != 403 {
				t.Errorf("bob opens %s over HTTP: %d %s", topic, status, text)
			}
			n.completeCopy("alice", topic, nil)
		}
		for topic, operation := range map[string]kadm.ACLOperation{"altered": kadm.OpAlter, "deleted": kadm.OpDelete} {
			n.allow(acl("bob", topic, operation))
			n.completeCopy("bob", topic, nil)
		}
	})
}
