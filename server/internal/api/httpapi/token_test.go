package httpapi_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/testtoken"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

func TestTokens(t *testing.T) {
	issuer := testtoken.New(t, "k")
	name := testtoken.KeysFile(t, issuer)
	accept := func(c *server.Config) {
		c.BrokerConfigs = map[string]string{meta.KeyOAuthKeysURL: "file://" + name, meta.KeyOAuthAudience: "stela", meta.KeyOAuthIssuer: "test"}
	}
	withSecuredNode(t, func(n *securedNode) {
		issue := func(lifetime time.Duration) string { return issuer.Token("alice", lifetime) }
		if status, _, text := n.request(who{}, "GET", "/v1/access", "", "Authorization", "Bearer "+issue(time.Minute)); status != 200 || !strings.Contains(text, "User:alice") {
			t.Errorf("a valid token: %d %s", status, text)
		}
		status, header, text := n.request(who{}, "GET", "/v1/access", "", "Authorization", "Bearer "+issue(-time.Hour))
		if status != 401 || !strings.Contains(strings.Join(header.Values("WWW-Authenticate"), ","), "Bearer") {
			t.Errorf("an expired token: %d %v %s", status, header, text)
		}
		if status, _, text := n.request(who{plaintext: true}, "GET", "/v1/access", "", "Authorization", "Bearer "+issue(time.Minute)); status != 401 {
			t.Errorf("a token in clear text: %d %s", status, text)
		}
		f := n.subscribe("Bearer " + issue(time.Minute))
		defer f.close()
		subscribed := time.Now()
		f.wantProblem("not-authenticated")
		if lasted := time.Since(subscribed); lasted < 55*time.Second || lasted > 3*time.Minute {
			t.Errorf("a subscription with a token for one minute lasted %s", lasted)
		}
	}, accept)
}
