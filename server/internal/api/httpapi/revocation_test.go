package httpapi_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

func TestWaitingReadAfterRevocation(t *testing.T) {
	const stream = "/v1/topics/orders/streams/1"
	for name, test := range map[string]struct {
		change func(*securedNode) error
		want   int
	}{
		"ACL removed": {want: 403, change: func(n *securedNode) error {
			_, err := n.admin.DeleteACLs(n.t.Context(), acl("alice", "orders", kadm.OpRead))
			return err
		}},
		"user deleted": {want: 401, change: func(n *securedNode) error {
			_, err := n.admin.AlterUserSCRAMs(n.t.Context(), []kadm.DeleteSCRAM{{User: "alice", Mechanism: kadm.ScramSha256}}, nil)
			return err
		}},
		"new password":       {want: 401, change: func(n *securedNode) error { n.addUser("alice", "other"); return nil }},
		"another user added": {want: 200, change: func(n *securedNode) error { n.addUser("bob", "secret"); return nil }},
	} {
		t.Run(name, func(t *testing.T) {
			withSecuredNode(t, func(n *securedNode) {
				n.addUser("alice", "secret")
				if _, err := n.admin.CreateTopic(n.t.Context(), 1, 1, map[string]*string{"eventstore.enable": new("true")}, "orders"); err != nil {
					n.t.Fatal(err)
				}
				if _, err := n.admin.CreateACLs(n.t.Context(), acl("alice", "orders", kadm.OpRead)); err != nil {
					n.t.Fatal(err)
				}
				var reading sync.WaitGroup
				defer reading.Wait()
				reading.Go(func() {
					status, header, text := n.request(who{user: "alice", password: "secret"}, "GET", stream+"?minVersion=0", "")
					if leaked := strings.Contains(text, "placed") || header.Get("ETag") != ""; status != test.want || leaked != (status == 200) {
						n.t.Errorf("want %d, got %d %v %s", test.want, status, header, text)
					}
				})
				time.Sleep(time.Second)
				if err := test.change(n); err != nil {
					n.t.Error(err)
				}
				const event = `{"specversion":"1.0","id":"1","source":"test","type":"placed"}`
				if status, _, text := n.request(who{certificate: true}, "POST", stream, event, "Content-Type", "application/cloudevents+json"); status/100 != 2 {
					n.t.Errorf("append: %d %s", status, text)
				}
			})
		})
	}
}

// unverifiableToken names the user mallory and has an arbitrary signature.
const unverifiableToken = "eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJtYWxsb3J5In0.c2lnbmF0dXJl"

func TestTokenWithoutTheProvidersKeys(t *testing.T) {
	name := filepath.Join(t.TempDir(), "keys.json")
	if err := os.WriteFile(name, []byte("<html>Bad Gateway</html>"), 0o600); err != nil {
		t.Fatal(err)
	}
	withSecuredNode(t, func(n *securedNode) {
		status, header, text := n.request(who{}, "GET", "/v1/access", "", "Authorization", "Bearer "+unverifiableToken)
		if status != 503 || header.Get("Retry-After") == "" || !strings.Contains(text, "identity provider") {
			n.t.Errorf("%d %v %s", status, header, text)
		}
		if records := n.refusals(); !slices.ContainsFunc(records, func(r string) bool { return strings.Contains(r, "Authenticate mallory") }) {
			n.t.Errorf("the audit log has %q", records)
		}
	}, func(c *server.Config) {
		c.BrokerConfigs = map[string]string{meta.KeyOAuthKeysURL: "file://" + name, meta.KeyOAuthIssuer: "https://login.example.com", meta.KeyOAuthAudience: "stela"}
	})
}

func TestCertificateWithoutAName(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		if status, _, text := n.request(who{certificate: true}, "GET", "/v1/topics", ""); status != 401 || !strings.Contains(text, "user name") {
			n.t.Errorf("over HTTP: %d %s", status, text)
		}
		if _, err := n.admin.ListTopics(n.t.Context()); err == nil {
			n.t.Error("a Kafka request was answered")
		}
	}, func(c *server.Config) {
		c.Auth, c.BrokerConfigs = server.AuthOptional, map[string]string{meta.KeyPrincipalMappingRules: "RULE:^CN=admin(.*)$/$1/"}
	})
}
