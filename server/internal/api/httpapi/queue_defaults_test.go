package httpapi_test

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	noLetters = `"errors.deadletterqueue.topic.name":""`
	noHold    = `"share.retention.hold.enable":false`
)

// withConsumer runs a node on which the worker has a consumer's usual permissions for all topics and groups.
func withConsumer(t *testing.T, test func(*queueUsers)) {
	withSecuredNode(t, func(secured *securedNode) {
		n := &queueUsers{securedNode: secured, admin: who{certificate: true}, worker: who{user: "worker", password: "secret"}}
		n.addUser("worker", "secret")
		for name, configs := range map[string]string{
			"mail": ``, "sized": `"retention.ms":-1,"retention.bytes":1000`, "compacted": `"cleanup.policy":"compact"`,
			"endless": `"retention.ms":-1`, "events": `"eventstore.enable":true`,
		} {
			n.as(n.admin, 201, "POST", "/v1/topics", `{"name":"`+name+`","partitions":1,"configs":{`+configs+`}}`)
			n.allow(acl("worker", name, kadm.OpRead))
		}
		n.allow(routeAccess{group: "*", operation: kadm.OpRead}.acl("worker"))
		test(n)
	})
}

func (n *queueUsers) contains(text string, parts ...string) {
	n.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			n.t.Errorf("%s is not in %s", part, text)
		}
	}
}

func TestRejectedQueueNamesAllACLsThatItNeeds(t *testing.T) {
	for letters, body := range map[string]string{
		"dlq.q":    `{"topics":["mail"]}`,
		"dlq.mail": `{"topics":["mail"],"deadLetters":"dlq.mail","configs":{"share.retry.backoff.ms":5}}`,
	} {
		withConsumer(t, func(n *queueUsers) {
			n.contains(n.as(n.worker, 403, "PUT", queuePath, body), "'stela acl allow worker alter-configs --group q'",
				"'stela acl allow worker read create --topic "+letters+"'", "'stela acl allow worker alter-configs --topic mail'",
				"errors.deadletterqueue.topic.name=", "share.retention.hold.enable=false")
			n.as(n.admin, 404, "GET", queuePath, "")
			n.as(n.admin, 404, "GET", "/v1/topics/"+letters, "")
			n.allow(routeAccess{group: "q", operation: kadm.OpAlterConfigs}.acl("worker"))
			n.allow(acl("worker", letters, kadm.OpRead))
			n.allow(acl("worker", letters, kadm.OpCreate))
			if text := n.as(n.worker, 403, "PUT", queuePath, body); strings.Count(text, "acl allow") != 1 {
				t.Errorf("only the hold lacks a permission: %s", text)
			}
			n.allow(acl("worker", "mail", kadm.OpAlterConfigs))
			n.as(n.worker, 201, "PUT", queuePath, body)
			n.contains(n.as(n.admin, 200, "GET", queuePath, ""), `"deadLetterTopic":"`+letters, `hold.enable","value":"true"`,
				`delays.enable","value":"true"`, `"value":"read_committed"`)
		})
	}
}

func TestHoldNeedsAPermissionUnlessTheTopicKeepsAllRecords(t *testing.T) {
	withConsumer(t, func(n *queueUsers) {
		for topic, status := range map[string]int{"mail": 403, "sized": 403, "compacted": 403, "endless": 201, "events": 201} {
			n.as(n.worker, status, "PUT", "/v1/queues/"+topic, `{"topics":["`+topic+`"],"configs":{`+noLetters+`}}`)
		}
		// The worker must not gain a say in a retention that the topic gets later.
		n.contains(n.as(n.admin, 200, "GET", "/v1/queues/endless", ""), `hold.enable","value":"false"`)
		n.contains(n.as(n.worker, 200, "PUT", "/v1/queues/endless", `{"topics":["mail"]}`), "--hold-retention")
		n.as(n.worker, 403, "PUT", "/v1/queues/events", `{"topics":["mail"]}`)
		n.as(n.admin, 201, "PUT", queuePath, `{"topics":["endless"]}`)
		n.contains(n.as(n.admin, 200, "GET", queuePath, ""), `hold.enable","value":"true"`)
	})
}

func TestConsumerMayAskForALessSafeQueue(t *testing.T) {
	withConsumer(t, func(n *queueUsers) {
		const lessSafe = `{"topics":["mail"],"configs":{` + noLetters + `,` + noHold + `}}`
		n.as(n.worker, 403, "PUT", queuePath, `{"topics":["mail"],"configs":{`+noHold+`}}`)
		n.as(n.worker, 403, "PUT", queuePath, `{"topics":["mail"],"configs":{`+noLetters+`,`+noHold+`,"share.delivery.count.limit":1}}`)
		n.as(n.worker, 201, "PUT", queuePath, lessSafe)
		n.as(n.worker, 200, "PUT", queuePath, lessSafe)

		due := time.Now().Add(time.Hour).Format(time.RFC3339)
		n.request(n.admin, "POST", "/v1/topics/mail/records", `{"value":"later","headers":{"deliver-at":"`+due+`"}}`, "Content-Type", "application/x-ndjson")
		n.contains(n.as(n.worker, 200, "POST", "/v1/topics/mail/queues/q/receive", ""), `"messages":[]`)
		n.contains(n.as(n.admin, 200, "GET", queuePath, ""), `"delayed":1`)

		// A queue that exists needs no further permission, and a consumer cannot make it less safe.
		n.as(n.admin, 201, "PUT", "/v1/queues/safe", `{"topics":["mail"]}`)
		n.as(n.worker, 200, "PUT", "/v1/queues/safe", `{"topics":["mail"]}`)
		for _, config := range []string{noLetters, noHold, `"share.delays.enable":null`, `"share.isolation.level":"read_uncommitted"`, `"share.retry.backoff.ms":0`} {
			n.as(n.worker, 403, "PUT", "/v1/queues/safe", `{"topics":["mail"],"configs":{`+config+`}}`)
		}
	})
}
