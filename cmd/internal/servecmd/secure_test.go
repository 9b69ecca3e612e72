package servecmd

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/cmd/internal/securitycmd"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/server"
)

// TestEnsureCertificates prepares a folder again and again, of which less is missing each time.
func TestEnsureCertificates(t *testing.T) {
	folder := t.TempDir()
	local := []string{"127.0.0.1"}
	if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: local}, Validity: 24 * time.Hour}); err != nil {
		t.Fatal(err)
	}
	read := func(node int32) *x509.Certificate {
		t.Helper()
		certificate, err := certs.NodeCertificate(folder, node)
		if err != nil {
			t.Fatal(err)
		}
		return certificate
	}
	for _, step := range []struct {
		name  string
		hosts []string
		stays bool // node 1's certificate
	}{
		{"expires soon", local, false},
		{"complete", local, true},
		{"another host", []string{"a", "127.0.0.1"}, false},
	} {
		before := read(1)
		if err := ensureCertificates(folder, map[int32][]string{1: step.hosts, 2: local}); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		after := read(1)
		if after.Equal(before) != step.stays || len(certs.Hosts(after)) != len(step.hosts) || time.Until(after.NotAfter) < securitycmd.RenewBefore {
			t.Errorf("%s: the certificate is for %v until %v", step.name, certs.Hosts(after), after.NotAfter)
		}
		if read(2); !certs.HasClient(folder) {
			t.Errorf("%s: the administrator has no certificate", step.name)
		}
	}
	// Who has no key of the CA uses what is there.
	before := read(1)
	if err := os.Remove(filepath.Join(folder, "ca.key")); err != nil {
		t.Fatal(err)
	}
	if err := ensureCertificates(folder, map[int32][]string{1: {"b"}}); err != nil || !read(1).Equal(before) {
		t.Errorf("without ca.key: %v", err)
	}
}

func TestNodeRequiresIssuerAndAudience(t *testing.T) {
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
		if err := checkTokenScope(config); (err != nil) != (test.missing != "") {
			t.Errorf("an existing node with %+v: %v", test, err)
		}
	}
}
