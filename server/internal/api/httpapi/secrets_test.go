package httpapi_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/server"
)

func TestSuperUsersAndSecretsInURLsAreHidden(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("alice", "secret")
		n.allow(acl("alice", "", kadm.OpDescribe))
		n.allow(acl("alice", "", kadm.OpDescribeConfigs))
		const question = "/v1/access/explanation?operation=read&resource=topic:t&principal="
		ask := func(target string) string {
			_, _, text := n.request(who{user: "alice", password: "secret"}, "GET", target, "")
			return text
		}
		if got, want := ask(question+"planted"), strings.ReplaceAll(ask(question+"other"), "other", "planted"); got != want {
			t.Errorf("a super user is explained as %s, and others as %s", got, want)
		}
		if text := ask("/v1/access/rules"); strings.Contains(text, "planted") || !strings.Contains(text, "alice") {
			t.Errorf("rules: %s", text)
		}
		for target, want := range map[string]string{question + "planted": "Super users may", "/v1/access/rules": "planted"} {
			if _, _, text := n.request(who{certificate: true}, "GET", target, ""); !strings.Contains(text, want) {
				t.Errorf("an administrator gets %s", text)
			}
		}
		described, err := n.admin.DescribeBrokerConfigs(n.t.Context(), 1)
		if err != nil || len(described) != 1 || len(described[0].Configs) == 0 {
			n.t.Fatal(described, err)
		}
		for _, config := range described[0].Configs {
			values := []*string{config.Value}
			for _, synonym := range config.Synonyms {
				values = append(values, synonym.Value)
			}
			for _, value := range values {
				if value != nil && strings.Contains(*value, "planted") {
					t.Errorf("%s is shown as %s", config.Key, *value)
				}
			}
		}
	}, func(c *server.Config) {
		c.BrokerConfigs = map[string]string{
			"super.users":                        "User:admin;User:planted",
			"sasl.oauthbearer.jwks.endpoint.url": "file:///planted/keys?key=planted",
			"sasl.oauthbearer.expected.issuer":   "issuer", "sasl.oauthbearer.expected.audience": "stela",
		}
	})
}
