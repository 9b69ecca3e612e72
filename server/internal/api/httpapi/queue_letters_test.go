package httpapi_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

const plainQueue = `{"topics":["mail"]}`

// addCreator adds a user with the permissions that the manual lists for the creator of queue q.
func (n *queueUsers) addCreator(name string) who {
	n.addUser(name, "secret")
	for _, o := range []kadm.ACLOperation{kadm.OpRead, kadm.OpAlterConfigs} {
		n.allow(acl(name, "mail", o))
		n.allow(routeAccess{group: "q", operation: o}.acl(name))
	}
	n.allow(acl(name, "dlq.q", kadm.OpRead))
	n.allow(acl(name, "dlq.q", kadm.OpCreate))
	return who{user: name, password: "secret"}
}

func (n *queueUsers) failJob() {
	n.as(n.admin, 201, "POST", "/v1/topics/mail/records", `"bad"`)
	receipt := regexp.MustCompile(`"receipt":("[^"]+")`).FindStringSubmatch(n.as(n.worker, 200, "POST", "/v1/topics/mail/queues/q/receive", ""))[1]
	n.as(n.worker, 200, "POST", "/v1/topics/mail/queues/q/acknowledge", `{"reject":[`+receipt+`]}`)
}

// declareAndDescribe returns the queue's state once the nodes have had time to store its letters.
func (n *queueUsers) declareAndDescribe(user who) string {
	n.t.Helper()
	n.as(user, 200, "PUT", queuePath, plainQueue)
	time.Sleep(3 * time.Second)
	return n.as(n.admin, 200, "GET", queuePath, "")
}

func TestWorkerLearnsThatItsQueueMayLoseJobs(t *testing.T) {
	withConsumer(t, func(n *queueUsers) {
		const letters, hold = "'stela queue alter q --dead-letters dlq.q'", "'stela queue alter q --hold-retention'"
		n.contains(n.as(n.worker, 403, "PUT", queuePath, plainQueue), "keeps that choice", "stela queue alter")
		if text := n.as(n.worker, 201, "PUT", queuePath, `{"topics":["mail"],"configs":{`+noLetters+`,`+noHold+`}}`); strings.Contains(text, letters) || strings.Contains(text, hold) {
			t.Errorf("the worker has asked for that queue: %s", text)
		}
		for _, user := range []who{n.worker, n.addCreator("creator")} {
			for configs, want := range map[string][2]bool{"": {true, true}, noHold: {true, false}, noLetters: {false, true}, noLetters + "," + noHold: {}} {
				text := n.as(user, 200, "PUT", queuePath, `{"topics":["mail"],"configs":{`+configs+`}}`)
				if got := [2]bool{strings.Contains(text, letters), strings.Contains(text, hold)}; got != want {
					t.Errorf("%s with the configs {%s}: %s", user.user, configs, text)
				}
			}
		}
		n.contains(n.as(n.admin, 200, "PUT", queuePath, `{"configs":{"share.retention.hold.enable":true}}`), `"warnings":[]`)
		n.as(n.admin, 200, "PUT", queuePath, `{"deadLetters":"dlq.q"}`)
		n.contains(n.as(n.worker, 200, "PUT", queuePath, plainQueue), `"warnings":[]`)
	})
}

func TestDeclarationReplacesASponsorWithoutRights(t *testing.T) {
	withConsumer(t, func(n *queueUsers) {
		former, next := n.addCreator("former"), n.addCreator("next")
		n.as(former, 201, "PUT", queuePath, plainQueue)
		n.as(n.admin, 200, "PUT", queuePath, plainQueue) // A sponsor who has the rights stays.
		n.revoke(acl("former", "dlq.q", kadm.OpCreate))
		n.failJob()
		n.contains(n.declareAndDescribe(n.worker), `"deadLetters":0`, "User:former may not Create")
		n.contains(n.as(n.admin, 200, "GET", "/v1/cluster/health", ""), "degraded", `the dead letters of queue \"q\"`)
		n.contains(n.declareAndDescribe(former), `"deadLetters":0`)

		// The letters must not show the former sponsor what the ACLs now hide from that user.
		n.revoke(acl("former", "mail", kadm.OpRead))
		n.contains(n.declareAndDescribe(next), `"deadLetters":0`)
		n.revoke(acl("former", "dlq.q", kadm.OpRead))
		n.contains(n.declareAndDescribe(next), `"deadLetters":1`)
		n.contains(n.as(n.admin, 200, "GET", "/v1/cluster/health", ""), `"status":"healthy"`)

		n.revoke(acl("next", "dlq.q", kadm.OpCreate))
		n.failJob()
		n.contains(n.declareAndDescribe(n.admin), `"deadLetters":2`)
	})
}

func TestDeclarationRestoresTheDeadLetterTopic(t *testing.T) {
	withConsumer(t, func(n *queueUsers) {
		creator := n.addCreator("creator")
		n.as(creator, 201, "PUT", queuePath, plainQueue)
		n.as(n.admin, 204, "DELETE", "/v1/topics/dlq.q", "")
		n.failJob()
		n.contains(n.declareAndDescribe(n.worker), `"deadLetters":0`)
		n.as(n.admin, 404, "GET", "/v1/topics/dlq.q", "")
		n.contains(n.declareAndDescribe(creator), `"deadLetters":1`)
	})
}

func TestErrorsAboutDeadLettersAskForTheLeast(t *testing.T) {
	withConsumer(t, func(n *queueUsers) {
		if status, _, text := n.request(n.worker, "PUT", queuePath, `{"topics":["mail"],"deadLetters":"mail-dlq"}`, "Content-Type", "application/json"); status == 403 || !strings.Contains(text, "must begin with") {
			t.Errorf("a wrong name: %d %s", status, text)
		}
		n.as(n.admin, 201, "PUT", queuePath, plainQueue)
		n.as(n.admin, 201, "PUT", "/v1/queues/other", plainQueue)
		n.allow(routeAccess{group: "q", operation: kadm.OpAlterConfigs}.acl("worker"))
		n.contains(n.as(n.worker, 403, "PUT", queuePath, `{"topics":["events"]}`), "may not Create")
		n.contains(n.as(n.worker, 403, "PUT", queuePath, `{"deadLetters":"dlq.new"}`), "may not Create")
		n.contains(n.as(n.worker, 403, "PUT", queuePath, `{"deadLetters":"dlq.other"}`), "may not Write")
	})
}
