package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/server/internal/security/access"
)

// The sender of a question to /v1/access chooses whom it is about, so the audit log must not
// blame that subject.
func TestQuestionsAreAuditedUnderTheirSender(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.addUser("alice", "secret")
		const question = "/v1/access?resource=topic:orders&operation=read"
		alice, admin := who{user: "alice", password: "secret"}, who{certificate: true}
		n.request(admin, "GET", question+"&principal=User:bob&host=10.9.9.9", "")
		n.request(alice, "GET", question+"&host=10.9.9.9", "")
		n.request(who{user: "mallory", password: "guess"}, "GET", "/v1/topics", "")
		time.Sleep(time.Second)

		records := n.refusals()
		for _, want := range []string{
			"User:admin client Read orders, about {User:bob 10.9.9.9}",
			"User:alice client Read orders, about {User:alice 10.9.9.9}",
			"User:ANONYMOUS client Authenticate mallory, about { }",
		} {
			if !slices.Contains(records, want) {
				t.Errorf("none of %d records is %q; the first is %q", len(records), want, records[0])
			}
		}
	})
}

// refusals returns a summary of each refusal in the audit log.
func (n *securedNode) refusals() (summaries []string) {
	n.t.Helper()
	options, err := client.Config{Brokers: []string{"n1:9092"}, Dial: n.dial, Security: client.Security{TLS: n.tls}}.KafkaOptions()
	if err != nil {
		n.t.Fatal(err)
	}
	kafka, err := kgo.NewClient(append(options, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{access.AuditTopic: {1: kgo.NewOffset().AtStart()}}))...)
	if err != nil {
		n.t.Fatal(err)
	}
	defer kafka.Close()
	ctx, cancel := context.WithTimeout(n.t.Context(), 5*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		for _, r := range kafka.PollFetches(ctx).Records() {
			var e struct {
				Principal, Host, Operation, ResourceName string
				About                                    struct{ Principal, Host string }
			}
			if err := json.Unmarshal(r.Value, &e); err != nil {
				n.t.Fatal(err)
			}
			summaries = append(summaries, fmt.Sprintf("%s %s %s %s, about %v", e.Principal, e.Host, e.Operation, e.ResourceName, e.About))
		}
	}
	return summaries
}
