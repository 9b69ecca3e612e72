package httpapi_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server/backup"
)

func TestBackupAfterRevocation(t *testing.T) {
	alter := acl("alice", "", kadm.OpAlter)
	for name, test := range map[string]struct {
		change  func(*securedNode)
		problem string
	}{
		"ACL removed":              {func(n *securedNode) { n.revoke(alter) }, "may not Alter"},
		"new password":             {func(n *securedNode) { n.addUser("alice", "other") }, "no longer valid"},
		"client retries an upload": {func(*securedNode) { time.Sleep(blob.RetryFor) }, ""},
		"another user added":       {func(n *securedNode) { n.addUser("bob", "secret") }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			withSecuredNode(t, func(n *securedNode) {
				n.addUser("alice", "secret")
				n.allow(alter)
				admin := who{certificate: true}
				n.request(admin, "POST", "/v1/topics", `{"name":"orders","partitions":1}`)
				for range 8 { // The connection cannot buffer this much, so the node waits for the client.
					record := `{"value":"` + strings.Repeat("x", 512<<10) + `"}`
					if status, _, text := n.request(admin, "POST", "/v1/topics/orders/records", record, "Content-Type", "application/jsonl"); status != 201 {
						n.t.Fatalf("write a record: %d %s", status, text)
					}
				}
				response := n.send(who{user: "alice", password: "secret"}, "GET", "/v1/backup", "")
				defer response.Body.Close()
				if response.StatusCode != http.StatusOK {
					n.t.Fatal(response.Status)
				}
				test.change(n)
				_, point, err := backup.StoreArchive(n.t.Context(), blob.Directory(n.t.TempDir()), response.Body, func(int64) {})
				if (point != nil) != (test.problem == "") || err != nil && !strings.Contains(err.Error(), test.problem) {
					n.t.Errorf("got the point %v and the error %v, wanted the problem %q", point, err, test.problem)
				}
			})
		})
	}
}

// A browser adds its certificate or a remembered password to a link on any page.
func TestOtherSitesCannotStartABackup(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		for site, want := range map[string]int{"cross-site": 403, "same-site": 403, "none": 200} {
			if status, _, text := n.request(who{certificate: true}, "GET", "/v1/backup", "", "Sec-Fetch-Site", site); status != want {
				n.t.Errorf("%s: %d %.200q, wanted %d", site, status, text, want)
			}
		}
	})
}
