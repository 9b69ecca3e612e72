package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/server"
)

func TestNewNodeRequiresIssuerAndAudience(t *testing.T) {
	const issuer, audience = "sasl.oauthbearer.expected.issuer", "sasl.oauthbearer.expected.audience"
	for _, test := range []struct{ issuer, audience, missing string }{
		{"", "stela", issuer},
		{" ", "stela", issuer},
		{"https://id.example.com", " , ", audience},
		{"", "", issuer + " and " + audience},
		{"https://id.example.com", "stela", ""},
	} {
		config := server.Config{Data: t.TempDir(), Auth: server.AuthRequired, BrokerConfigs: map[string]string{
			"sasl.oauthbearer.jwks.endpoint.url": "file:///keys.json", issuer: test.issuer, audience: test.audience,
		}}
		if err := checkTokenScope(config); (err != nil) != (test.missing != "") || err != nil && !strings.Contains(err.Error(), "set "+test.missing) {
			t.Errorf("a new node with %+v: %v", test, err)
		}
		if err := os.WriteFile(filepath.Join(config.Data, "identity"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := checkTokenScope(config); err != nil {
			t.Errorf("an existing node with %+v: %v", test, err)
		}
	}
}
