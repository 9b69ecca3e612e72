package httpapi_test

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/server/internal/security/access"
)

// auditEnds returns the number of records in each partition of the audit log.
func (n *securedNode) auditEnds() (ends [3]int64) {
	n.t.Helper()
	time.Sleep(time.Second)
	listed, err := n.admin.ListEndOffsets(n.t.Context(), access.AuditTopic)
	if err = cmp.Or(err, listed.Error()); err != nil {
		n.t.Fatal(err)
	}
	listed.Each(func(o kadm.ListedOffset) { ends[o.Partition] = o.Offset })
	return ends
}

func TestRejectedRequestsAreNoChanges(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.restore()
		admin, missing := who{certificate: true}, kadm.Offsets{}
		for partition := range int32(100) {
			missing.AddOffset("public", partition+1, 0, -1)
		}
		for name, request := range map[string]func(){
			"a topic that exists": func() { n.request(admin, "POST", "/v1/topics", `{"name":"old"}`) },
			"a missing stream":    func() { n.request(admin, "DELETE", "/v1/topics/missing/streams/s?before=1", "") },
			"a missing group":     func() { n.admin.DeleteGroups(n.t.Context(), "missing") },
			"missing partitions":  func() { n.admin.DeleteOffsets(n.t.Context(), "g", missing.TopicsSet()) },
		} {
			before := n.auditEnds()
			request()
			request()
			if after := n.auditEnds(); after != [3]int64{before[0], before[1] + 1} {
				t.Errorf("%s: the partitions grew from %d to %d records", name, before, after)
			}
		}
	})
}

func TestBusyUsersGetAPartitionOfTheAuditLog(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.request(who{certificate: true}, "POST", "/v1/topics", `{"name":"t","partitions":1,"configs":{"eventstore.enable":true}}`)
		n.request(who{certificate: true}, "POST", "/v1/topics/t/streams/s", "["+event("e", "0")+"]", "Content-Type", batch)
		n.addUser("alice", "secret")
		n.allow(acl("alice", "t", kadm.OpDelete))
		const requests = 150
		before := n.auditEnds()
		for range requests { // The zeros make the record large.
			if status, _, text := n.request(who{user: "alice", password: "secret"}, "DELETE", "/v1/topics/t/streams/s?before="+strings.Repeat("0", 15_000), ""); status != 200 {
				n.t.Fatalf("%d %.200s", status, text)
			}
		}
		if after := n.auditEnds(); after[2] == 0 || after[0]+after[2] != before[0]+requests {
			t.Errorf("the partitions grew from %d to %d records", before, after)
		}
	})
}
