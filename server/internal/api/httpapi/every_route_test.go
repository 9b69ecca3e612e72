package httpapi_test

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/testkit/routetest"
	"github.com/stela-db/stela/server/internal/security/access"
)

func TestBodiesOfEveryRoute(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		t := n.t
		n.restore()
		n.request(who{certificate: true}, "POST", "/v1/topics", `{"name":"orders","partitions":1,"configs":{"eventstore.enable":true}}`)
		for _, user := range []string{"admin", "nobody", "reader"} {
			n.addUser(user, "secret")
		}
		n.allow(acl("reader", "public", kadm.OpRead)) // A worker also needs a permission on the queue.
		config := n.tls.Clone()
		config.ServerName, config.GetClientCertificate = "n1", nil
		bodies := map[string]string{
			"POST /v1/topics/{topic}/streams/{stream}": "[" + event("e0", "0") + "]",
			"POST /v1/topics/{topic}/records":          `{"value":"v"}`,
		}
		routetest.Check(t, &routetest.Server{
			Spec: "openapi.yaml", LineSchema: "Record", MaxBodyBytes: 4 << 20, MaxAllocated: 64 << 20,
			Allowed: "admin:secret", Denied: []string{"nobody:secret", "reader:secret"},
			Example: func(route string) (string, string) {
				if route == "GET /v1/access" { // With a question, 403 would be the answer to it.
					return "", ""
				}
				return routeAccesses[route].target, cmp.Or(routeAccesses[route].body, bodies[route])
			},
			Dial: func(string) (*tls.Conn, error) {
				conn, err := n.dial(t.Context(), "tcp", "n1:9644")
				return tls.Client(conn, config), err
			},
			// Whatever changes no topic is a record in the audit log's first partition.
			State: func() string {
				ends, err := n.admin.ListEndOffsets(t.Context(), "orders", "public", access.AuditTopic)
				if err = cmp.Or(err, ends.Error()); err != nil {
					t.Fatal(err)
				}
				return fmt.Sprint(ends["orders"][0].Offset, ends["public"][0].Offset, ends[access.AuditTopic][0].Offset)
			},
		})
	})
}

func TestRepeatedMembersAreRejected(t *testing.T) {
	withNode(t, func(n *node) {
		n.call(201, "POST", "/v1/topics", `{"name":"t","partitions":1}`)
		for _, test := range []struct{ target, media, body string }{
			{"/v1/topics", "", `{"name":"a","name":"b"}`},
			{"/v1/topics", "", `{"name":"a","partitions":1,"Partitions":2}`},
			{"/v1/topics", "", `{"name":"a","configs":{"retention.ms":1,"retention\u002ems":2}}`},
			{"/v1/topics/t/records", "application/jsonl", `{"value":"a","value":null}`},
			{"/v1/topics/t/records", "application/jsonl", `{"value":"a","headers":[{"name":"a","name":"b"}]}`},
			{"/v1/topics/t/streams/s", batch, "[" + event("e", `1,"subject":"a","subject":null`) + "]"},
			{"/v1/topics/t/append", "application/json", `{"events":null,"events":[]}`},
		} {
			if status, _, text := n.request("POST", test.target, test.body, "Content-Type", test.media); status != 400 || !strings.Contains(text, "twice") {
				t.Errorf("%s: %d %s", test.body, status, text)
			}
		}
		if status, _, text := n.request("POST", "/v1/topics/t/records", `{"value":{"a":1,"a":2}}`, "Content-Type", "application/jsonl"); status != 201 {
			t.Errorf("a value that is stored as it is written: %d %s", status, text)
		}
	})
}
