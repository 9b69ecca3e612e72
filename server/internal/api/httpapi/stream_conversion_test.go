package httpapi_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// A conversion lifts the topic's retention and ends its transactions, which a writer may not decide.
func TestConversionByAppendNeedsAlterConfigs(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		if _, err := n.admin.CreateTopic(n.t.Context(), 1, -1, nil, "orders"); err != nil {
			t.Fatal(err)
		}
		n.addUser("alice", "secret")
		for _, step := range []struct {
			operation kadm.ACLOperation
			status    int
			text      string
		}{{kadm.OpWrite, 409, "AlterConfigs"}, {kadm.OpAlterConfigs, 201, `"firstVersion":0`}} {
			acl := kadm.NewACLs().Topics("orders").Allow("User:alice").AllowHosts().Operations(step.operation).ResourcePatternType(kadm.ACLPatternLiteral)
			if _, err := n.admin.CreateACLs(n.t.Context(), acl); err != nil {
				t.Fatal(err)
			}
			status, _, text := n.request(who{user: "alice", password: "secret"}, "POST", "/v1/topics/orders/streams/1", "["+event("e0", "0")+"]", "Content-Type", batch)
			if status != step.status || !strings.Contains(text, step.text) {
				t.Errorf("with %s: %d %s", step.operation, status, text)
			}
		}
	})
}
