package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/certs"
)

// Each command runs as a user without permissions, and must succeed once an administrator has followed its hints.
func TestDenialsNameThePermission(t *testing.T) {
	t.Parallel()
	private, dir := t.TempDir(), t.TempDir()
	if _, err := certs.Create(private, certs.Set{Nodes: map[int32][]string{1: {"127.0.0.1"}}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(filepath.Join(private, "ca.pem"), filepath.Join(dir, "ca.pem")); err != nil {
		t.Fatal(err)
	}
	c := newTestCluster(t, 1, "--certs", private, "--auth", "required", "--tier", t.TempDir())
	c.loginAs(private)
	c.StartAll()
	admin, user := shellAt(t, c.Cluster), shellAt(t, c.Cluster)
	admin.env["STELA_CERTS"], user.env["STELA_CERTS"], user.env["STELA_PASSWORD"] = private, dir, "a-long-password"
	admin.expect(0, "", "topic create ledger -p 1 -c eventstore.enable=true")
	admin.expect(0, "", "queue create q --topic ledger")
	admin.expect(0, "", "cluster config set schema.registry.enable=true")
	hint := regexp.MustCompile(`'stela (acl allow [^']*)'`)
	for i, line := range []string{
		"topic create t -p 1", "produce t", "topic describe t", "consume t --from-beginning --exit", "replay t",
		"group seek g --to start --topic t", "group describe g", "group delete g", "stream append ledger k -d 1", "stream read ledger k", "queue describe q",
		"backup create " + dir + "/backup", "tier verify", "cluster health", "topic restore t --as copy --from " + dir + "/backup",
		"topic export t " + dir + "/export", "topic import imported " + dir + "/export",
		"topic alter t -p 2 -c retention.ms=86400000", "topic trim t --before end --yes", "topic delete t",
		"schema register t-value " + admin.write("t.avsc", orderSchema), "schema show t-value", "schema compatibility t-value --set NONE",
		"schema compatibility --global --set FULL", "schema delete t-value", "schema register shop/t.proto " + admin.write("t.proto", "message T {}"),
		"acl list", "acl allow bob read --topic t", "user list", "quota list", "cluster config get", "cluster config set log.retention.ms=86400000",
	} {
		name := fmt.Sprint("user", i)
		admin.expect(0, "a-long-password\n", "user set "+name)
		var followed []string
		for {
			out, status := user.run("x\n", line+" --user "+name)
			if status == 0 && len(followed) > 0 {
				break
			}
			grant := hint.FindStringSubmatch(out)
			if grant == nil || grant[1] != strings.ToLower(grant[1]) || slices.Contains(followed, grant[1]) {
				t.Errorf("stela %s after %q: status %d, %s", line, followed, status, out)
				break
			}
			admin.expect(0, "", grant[1])
			followed = append(followed, grant[1])
		}
	}
}
