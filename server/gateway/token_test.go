package gateway_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/meta"
)

func TestTokens(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "k"}}})
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "keys.json")
	if err := os.WriteFile(name, keys, 0o600); err != nil {
		t.Fatal(err)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "k"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	accept := func(c *server.Config) {
		c.BrokerConfigs = map[string]string{meta.KeyOAuthKeysURL: "file://" + name, meta.KeyOAuthAudience: "stela"}
	}
	withSecuredNode(t, func(n *securedNode) {
		issue := func(lifetime time.Duration) string {
			claims, err := json.Marshal(map[string]any{"sub": "alice", "aud": "stela", "exp": time.Now().Add(lifetime).Unix()})
			if err != nil {
				t.Fatal(err)
			}
			signed, err := signer.Sign(claims)
			if err != nil {
				t.Fatal(err)
			}
			token, err := signed.CompactSerialize()
			if err != nil {
				t.Fatal(err)
			}
			return token
		}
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
