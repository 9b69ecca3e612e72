package httpapi_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestRepeatedRequestsAreAuditedOnce(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		ctx, start := n.t.Context(), kadm.Offsets{}
		start.AddOffset("jobs", 0, 1, -1)
		send := func(method, target, body string) {
			n.request(who{certificate: true}, method, target, body, "Content-Type", "application/json")
		}
		send("POST", "/v1/topics", `{"name":"jobs","partitions":1}`)
		send("POST", "/v1/topics/jobs/records", `"job"`)
		send("PUT", queuePath, `{"topics":["jobs"]}`)
		retention := func(ms string) []kadm.AlterConfig { return []kadm.AlterConfig{{Name: "retention.ms", Value: &ms}} }
		quota := []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("ada")}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6}, {Key: "consumer_byte_rate", Remove: true}},
		}}
		for name, test := range map[string]struct {
			changes int64
			request func()
		}{
			"queue configs":    {1, func() { send("PUT", queuePath, `{"configs":{"share.delivery.count.limit":8}}`) }},
			"topic configs":    {1, func() { send("PATCH", "/v1/topics/jobs", `{"configs":{"retention.ms":7000001}}`) }},
			"changed configs":  {1, func() { _, _ = n.admin.AlterTopicConfigs(ctx, retention("7000002"), "jobs") }},
			"replaced configs": {1, func() { _, _ = n.admin.AlterTopicConfigsState(ctx, retention("7000003"), "jobs") }},
			"an ACL":           {1, func() { n.allow(acl("ada", "jobs", kadm.OpRead)) }},
			"a quota":          {1, func() { _, _ = n.admin.AlterClientQuotas(ctx, quota) }},
			"a trim":           {1, func() { _, _ = n.admin.DeleteRecords(ctx, start) }},
			"an assignment": {0, func() {
				_, _ = n.admin.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{"jobs": {0: {1}}})
			}},
		} {
			before := n.auditEnds()[0]
			test.request()
			test.request()
			if got := n.auditEnds()[0] - before; got != test.changes {
				t.Errorf("%s: %d changes, want %d", name, got, test.changes)
			}
		}
	})
}
