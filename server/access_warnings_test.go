package server

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// certificatesWithCAs creates a node's certificates, and adds the CAs of other clusters to ca.pem.
func certificatesWithCAs(t *testing.T, others ...string) string {
	t.Helper()
	var folder string
	var cas []byte
	for _, cluster := range append(others, "stela") {
		folder = t.TempDir()
		if _, err := certs.Create(folder, certs.Set{Cluster: cluster, Nodes: map[int32][]string{1: {"n1"}}}); err != nil {
			t.Fatal(err)
		}
		ca, err := os.ReadFile(filepath.Join(folder, "ca.pem"))
		if err != nil {
			t.Fatal(err)
		}
		cas = append(cas, ca...)
	}
	if err := os.WriteFile(filepath.Join(folder, "ca.pem"), cas, 0o600); err != nil {
		t.Fatal(err)
	}
	return folder
}

func TestAccessWarningsAtStart(t *testing.T) {
	const keys, rules = "file:///keys.json", "RULE:^CN=(.*),O=Corp$/$1/,DEFAULT"
	for name, test := range map[string]struct {
		configs   map[string]string
		otherCAs  []string
		principal access.Principal // of an ACL
		want      string           // in the only warning; empty: there is none
	}{
		"defaults":              {principal: "User:alice"},
		"company CA":            {otherCAs: []string{"corp"}, principal: "User:CN=admin,OU=Wiki"},
		"company CA and names":  {otherCAs: []string{"corp"}, configs: map[string]string{meta.KeySuperUsers: "User:ops"}, want: "corp CA"},
		"company CA with rules": {otherCAs: []string{"corp"}, principal: "User:O=Corp,CN=alice", configs: map[string]string{meta.KeyPrincipalMappingRules: rules}},
		"ACL of a subject":      {principal: "User:O=Corp,CN=alice", want: "use=User:alice"},
		"ACL of a cut name":     {principal: `User:Smith\`, want: "Smith"},
		"subject as super user": {configs: map[string]string{meta.KeySuperUsers: "User:O=Corp,CN=ops"}, want: "super_user=true"},
		"super user's type":     {configs: map[string]string{meta.KeySuperUsers: "user:root"}, want: "user:root"},
		"super users as a list": {configs: map[string]string{meta.KeySuperUsers: "User:a, User:b"}, want: "User:a, User:b"},
		"space in a super user": {configs: map[string]string{meta.KeySuperUsers: "User:a; User: b"}, want: "User: b"},
		"no keys":               {configs: map[string]string{meta.KeyOAuthIssuer: "id"}, want: meta.KeyOAuthKeysURL},
		"issuer and audience":   {configs: map[string]string{meta.KeyOAuthKeysURL: keys, meta.KeyOAuthIssuer: "id", meta.KeyOAuthAudience: "stela"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				config := onDisk(vfs.NewMem(), network.NewPipes())
				config.Certs, config.Auth, config.BrokerConfigs = certificatesWithCAs(t, test.otherCAs...), AuthRequired, test.configs
				if test.principal != "" {
					s := open(t, config)
					acl := &access.ACL{
						Resource: access.Topic, Pattern: access.Literal, Name: "orders",
						Principal: test.principal, Host: "*", Operation: access.Read, Permission: access.Deny,
					}
					if err := s.broker.Metadata().AlterAccess(t.Context(), access.ACLRow(acl, false)); err != nil {
						t.Error(err)
					}
					closeNode(t, s)
				}
				logged := &bytes.Buffer{}
				config.Logger = slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
				s := open(t, config)
				defer closeNode(t, s)
				synctest.Wait()
				if text := logged.String(); strings.Count(text, "\n") != min(1, len(test.want)) || !strings.Contains(text, test.want) {
					t.Errorf("want %q, logged: %s", test.want, text)
				}
			})
		})
	}
}
