package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/testkit/testtoken"
)

// TestToken logs in with tokens of an OpenID provider whose keys are in a file, to Kafka's port and over HTTP.
func TestToken(t *testing.T) {
	t.Parallel()
	folder, public := t.TempDir(), t.TempDir()
	if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"127.0.0.1"}}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	write := func(name string, text []byte) string {
		t.Helper()
		name = filepath.Join(public, name)
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	ca, err := os.ReadFile(filepath.Join(folder, "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	write("ca.pem", ca)
	issuer := testtoken.New(t, "k")
	token := func(lifetime time.Duration) []byte { return []byte(issuer.Token("ops", lifetime) + "\n") }
	valid, expired := write("valid", token(time.Hour)), write("expired", token(-time.Hour))
	c := newTestCluster(t, 1, "--certs", folder, "--auth", "required",
		"-c", "sasl.oauthbearer.jwks.endpoint.url=file://"+testtoken.KeysFile(t, issuer), "-c", "sasl.oauthbearer.expected.audience=stela",
		"-c", "sasl.oauthbearer.expected.issuer=test", "-c", "super.users=User:admin;User:ops")
	c.loginAs(folder)
	c.StartAll()
	with := func(token string, args ...string) []string {
		return append(args, "--certs", public, "--token-file", token, "-b", c.Kafka(1), "--http", c.HTTP(1))
	}
	mustStela(t, "", with(valid, "topic", "create", "orders", "-c", "eventstore.enable=true")...)
	mustStela(t, "", with(valid, "stream", "append", "orders", "k", "--type", "placed", "-d", "{}")...)
	for _, args := range [][]string{{"topic", "list"}, {"stream", "read", "orders", "k"}} {
		_, problems, status := stela(t, "", with(expired, args...)...)
		if status != 1 || !strings.Contains(problems, "the token may have expired") || strings.Contains(problems, "ey") {
			t.Errorf("stela %v with an expired token: status %d, %s", args, status, problems)
		}
	}
	if _, problems, status := stela(t, "", with(valid, "topic", "list", "--user", "alice")...); status != 2 || !strings.Contains(problems, "--token-file") {
		t.Errorf("with a user and a token: status %d, %s", status, problems)
	}
}
