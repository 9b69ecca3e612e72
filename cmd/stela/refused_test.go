package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/certs"
)

// TestRefused connects in wrong ways to a node with TLS and users, and to one without. Each command says what to do instead.
func TestRefused(t *testing.T) {
	t.Parallel()
	folder, other, public := t.TempDir(), t.TempDir(), t.TempDir()
	for _, where := range []string{folder, other} {
		// The certificate is not valid for localhost, where the node can be reached as well.
		if _, err := certs.Create(where, certs.Set{Nodes: map[int32][]string{1: {"127.0.0.1"}}, Clients: []string{"admin"}}); err != nil {
			t.Fatal(err)
		}
	}
	ca, err := os.ReadFile(filepath.Join(folder, "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	password, wrong := filepath.Join(public, "password"), filepath.Join(public, "wrong")
	for name, text := range map[string]string{filepath.Join(public, "ca.pem"): string(ca), password: "secret\n", wrong: "guess\n"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	open := newTestCluster(t, 1)
	open.StartAll()
	secured := newTestCluster(t, 1, "--certs", folder, "--auth", "required")
	login := secured.loginAs(folder)
	secured.StartAll()
	admin := append(login, "-b", secured.Kafka(1))
	mustStela(t, "", append([]string{"topic", "create", "orders", "-c", "eventstore.enable=true"}, admin...)...)
	mustStela(t, "secret\n", append([]string{"user", "set", "alice"}, admin...)...)
	mustStela(t, "", append([]string{"acl", "allow", "alice", "describe", "--topic", "orders", "--group", "mine"}, admin...)...)

	alice := "--certs " + public + " --user alice --password-file "
	for _, test := range []struct {
		cluster *testCluster
		line    string
		stdin   string
		wanted  []string
	}{
		{cluster: secured, line: "topic list", wanted: []string{"requires TLS", "--certs"}},
		{cluster: secured, line: "topic list --certs " + public, wanted: []string{"requires a login", "--user"}},
		{cluster: secured, line: "topic list --certs " + other, wanted: []string{"unknown authority", other + "/ca.pem is not the node's"}},
		{cluster: secured, line: "topic list " + alice + wrong, wanted: []string{"SASL_AUTHENTICATION_FAILED", "stela user set alice"}},
		{cluster: secured, line: "topic delete orders " + alice + password, wanted: []string{"not authorized", "stela acl allow alice delete --topic orders"}},
		{cluster: secured, line: "consume orders -g other --exit " + alice + password, wanted: []string{"GROUP_AUTHORIZATION_FAILED", "--group"}},
		{cluster: secured, line: "user list " + alice + password, wanted: []string{"CLUSTER_AUTHORIZATION_FAILED", "--cluster"}},
		{cluster: secured, line: "produce orders " + alice + password, stdin: "x\n", wanted: []string{"stela acl allow alice write --topic"}},
		{cluster: secured, line: "stream read orders k --certs " + other, wanted: []string{"unknown authority", "copy the node's ca.pem"}},
		{cluster: secured, line: "stream read orders k --certs " + public, wanted: []string{"requires a login", "--user"}},
		{cluster: secured, line: "stream read orders k " + alice + wrong, wanted: []string{"SASL_AUTHENTICATION_FAILED", "stela user set alice"}},
		{cluster: secured, line: "stream read orders k " + alice + password, wanted: []string{"http 403", "stela acl allow alice"}},
		{cluster: secured, line: "queue describe other " + alice + password, wanted: []string{"http 403", "stela acl allow alice describe --group other"}},
		{cluster: open, line: "topic list --certs " + folder, wanted: []string{"has no TLS", "leave out --certs"}},
		{cluster: open, line: "topic list --user alice --password-file " + password, wanted: []string{"leave out --user"}},
	} {
		args := append(strings.Fields(test.line), "-b", test.cluster.Kafka(1), "--http", test.cluster.HTTP(1))
		_, problems, status := stela(t, test.stdin, args...)
		if status != 1 || strings.Count(problems, "\n") != 1 || strings.Contains(problems, "secret") {
			t.Errorf("stela %s: status %d, %q", test.line, status, problems)
		}
		for _, want := range test.wanted {
			if !strings.Contains(problems, want) {
				t.Errorf("stela %s: %q does not say %q", test.line, problems, want)
			}
		}
	}
	// A user who cannot see the queues of a topic may still send delayed records to it.
	mustStela(t, "", append([]string{"acl", "allow", "alice", "write", "--topic", "orders"}, admin...)...)
	secured.Eventually("alice may write", func(context.Context) error {
		_, problems, status := stela(t, "k:x\n", strings.Fields("produce orders -k : --delay 1h -b "+secured.Kafka(1)+" "+alice+password)...)
		if status != 0 || !strings.Contains(problems, "warning: cannot check") {
			return fmt.Errorf("status %d, %q", status, problems)
		}
		return nil
	})
	elsewhere := strings.Replace(secured.Kafka(1), "127.0.0.1", "localhost", 1)
	checkCommandFails(t, []string{"topic", "list", "--certs", folder, "-b", elsewhere}, "localhost", "stela cert --node")
}
