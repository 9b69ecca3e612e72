package main

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/testkit/testregistry"
)

// securedRegistry serves a registry that needs a client certificate and a token, and returns the flags for it.
func securedRegistry(t *testing.T, registry http.Handler) []string {
	t.Helper()
	web := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer secret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		registry.ServeHTTP(w, r)
	}))
	web.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	web.StartTLS()
	t.Cleanup(web.Close)
	directory := t.TempDir()
	if _, err := certs.Create(directory, certs.Set{Clients: []string{"alice"}}); err != nil {
		t.Fatal(err)
	}
	flags := []string{"--schema-registry", web.URL, "--schema-registry-cert-file", filepath.Join(directory, "client.pem")}
	for name, text := range map[string][]byte{"token": []byte("secret\n"), "ca": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})} {
		if err := os.WriteFile(filepath.Join(directory, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
		flags = append(flags, "--schema-registry-"+name+"-file", filepath.Join(directory, name))
	}
	return flags
}

func TestSchemaRegistryInConsume(t *testing.T) {
	t.Parallel()
	registry, c := testregistry.New(t), newTestCluster(t, 1)
	c.StartAll()
	c.createTopic("t", 1, nil)
	c.createTopic("copy", 1, nil)
	const unknown = "\x00\x00\x00\x01\x00x"
	var decoded, stored []byte
	cl, brokers := c.client(), strings.Join(c.Brokers(), ",")
	for _, r := range append(registry.Records, testregistry.Record{Value: []byte(unknown), ValueJSON: unknown}) {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Key: r.Key, Value: r.Value}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		decoded, stored = fmt.Append(decoded, r.KeyJSON, r.ValueJSON), fmt.Appendf(stored, "%s%s", r.Key, r.Value)
	}
	consume := append([]string{"consume", "--from-beginning", "--exit", "-b", brokers}, securedRegistry(t, registry)...)
	out, problems, status := stela(t, "", append(consume, "t", "-f", "%k%v")...)
	if status != 0 || out != string(decoded) || !strings.Contains(problems, "the value at 0/3 is not decoded: schema 256") {
		t.Errorf("status %d: %q\n%s", status, out, problems)
	}
	out, _, _ = stela(t, "", append(consume, "t", "-o", "json")...)
	if !strings.Contains(out, `"format":"AVRO","data":{"id":9007199254740993,`) {
		t.Errorf("JSON: %s", out)
	}
	mustStela(t, out, "topic", "import", "copy", "-", "-b", brokers)
	if out := mustStela(t, "", append(consume, "copy", "--raw", "-f", "%k%v")...); out != string(stored) {
		t.Errorf("the copy has %q", out)
	}
}
