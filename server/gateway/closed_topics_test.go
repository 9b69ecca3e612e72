package gateway_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/internal/placed"
	"github.com/stela-db/stela/server/access"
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
