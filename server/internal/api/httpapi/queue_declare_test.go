package httpapi_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDefaultsOfNewQueues(t *testing.T) {
	withNode(t, func(n *node) {
		for _, topic := range []string{"jobs", "held", "dlq.taken"} {
			n.createTopic(topic, 1, nil)
		}
		n.createTopic("people", 1, map[string]*string{"eventstore.enable": new("true")})
		const jobs, none = `{"topics":["jobs"]}`, `"warnings":[]`
		for _, test := range []struct{ queue, body, warning, shows string }{
			{"a.b", jobs, none, `copy.record.enable","value":"true"`},
			{"a_b", jobs, none, `"deadLetterTopic":"dlq.a_b-`},
			{"mail%20out", jobs, none, `"deadLetterTopic":"dlq.mail-out-`},
			{strings.Repeat("q", 255), jobs, none, `"deadLetterTopic":"dlq.qqq`},
			{"patient", jobs, none, `backoff.ms","value":"1000"`},
			{"events", `{"topics":["people"]}`, none, `copy.record.enable","value":"false"`},
			{"quick", `{"topics":["jobs"],"configs":{"share.retry.backoff.max.ms":50}}`, none, `backoff.ms","value":"50"`},
			{"holding", `{"topics":["held"]}`, none, `hold.enable","value":"true"`},
			{"second", `{"topics":["held"],"configs":{` + noHold + `}}`, none, `delays.enable","value":"true"`},
		} {
			n.says(test.warning, 201, "PUT", "/v1/queues/"+test.queue, test.body)
			n.says(test.shows, 200, "GET", "/v1/queues/"+test.queue, "")
		}
		n.says("dlq.taken has another use", 400, "PUT", "/v1/queues/taken", jobs)

		for _, wrong := range []string{`"deadLetters":""`, `"deadLetters":"q"`, `"configs":{"share.x":1}`, `"deadLetters":"dlq.q","configs":{"errors.deadletterqueue.topic.name":null}`} {
			n.call(400, "PUT", queuePath, `{"topics":["jobs"],`+wrong+`}`)
		}
		// A share group has Kafka's defaults, and keeps them when a worker declares it.
		n.kafka.Request(n.t.Context(), &kmsg.ShareGroupHeartbeatRequest{GroupID: "q", MemberID: "m", SubscribedTopicNames: []string{"jobs"}})
		n.call(200, "PUT", queuePath, jobs)
		if text := n.call(200, "GET", queuePath, ""); strings.Contains(text, `"default":false`) {
			t.Errorf("the share group has configs: %s", text)
		}
		n.call(404, "GET", "/v1/topics/dlq.q", "")
		n.call(404, "GET", "/v1/topics/q", "")
	})
}

func TestDefaultLettersCopyNothingErasable(t *testing.T) {
	withNode(t, func(n *node) {
		for _, topic := range []string{"jobs", "converted", "compacted"} {
			n.createTopic(topic, 1, nil)
		}
		n.createTopic("added", 1, map[string]*string{"eventstore.enable": new("true")})
		n.call(201, "PUT", queuePath, `{"topics":["jobs","converted","compacted"]}`)
		n.says(`"warnings":[]`, 200, "PUT", queuePath, `{"topics":["added"]}`)
		n.call(200, "PATCH", "/v1/topics/converted", `{"configs":{"eventstore.enable":true}}`)
		n.call(200, "PATCH", "/v1/topics/compacted", `{"configs":{"cleanup.policy":"compact"}}`)
		n.call(201, "PUT", "/v1/queues/letters", `{"topics":["dlq.q"]}`)
		for _, topic := range []string{"jobs", "added", "converted", "compacted"} {
			path := "/v1/topics/" + topic
			n.call(201, "POST", path+"/records?key=k", "personal")
			var got struct{ Messages []struct{ Receipt string } }
			if err := json.Unmarshal([]byte(n.call(200, "POST", path+"/queues/q/receive?wait=5", "")), &got); err != nil || len(got.Messages) != 1 {
				n.t.Fatalf("%s: %+v, %v", topic, got, err)
			}
			n.call(200, "POST", path+"/queues/q/acknowledge", `{"reject":["`+got.Messages[0].Receipt+`"]}`)
			letter := n.call(200, "POST", "/v1/topics/dlq.q/queues/letters/receive?wait=5", "")
			if !strings.Contains(letter, topic) || strings.Contains(letter, "personal") != (topic == "jobs") {
				t.Errorf("the letter of topic %s is %s", topic, letter)
			}
		}
	})
}

func TestDefaultsExtendNoRights(t *testing.T) {
	withSecuredNode(t, func(secured *securedNode) {
		n := &queueUsers{securedNode: secured, admin: who{certificate: true}, ops: who{user: "ops", password: "secret"}}
		n.addUser(n.ops.user, n.ops.password)
		n.as(n.admin, 201, "POST", "/v1/topics", `{"name":"jobs"}`)
		n.allow(acl("ops", "jobs", kadm.OpRead))
		n.allow(acl("ops", "jobs", kadm.OpAlterConfigs))
		n.allow(routeAccess{group: "*", operation: kadm.OpRead}.acl("ops"))
		n.allow(routeAccess{group: "*", operation: kadm.OpAlterConfigs}.acl("ops"))
		n.allow(acl("ops", "dlq.b", kadm.OpRead))
		n.allow(acl("ops", "dlq.b", kadm.OpWrite))
		n.contains(n.as(n.ops, 403, "PUT", "/v1/queues/b", `{"topics":["jobs"]}`), "ops create --topic dlq.b")
		n.as(n.ops, 201, "PUT", "/v1/queues/b", `{"topics":["jobs"],"configs":{`+noLetters+`}}`)
		n.as(n.ops, 403, "PUT", "/v1/queues/b", `{"deadLetters":"dlq.b"}`)
		n.as(n.admin, 404, "GET", "/v1/topics/dlq.b", "")
		n.allow(acl("ops", "dlq.c", kadm.OpRead))
		n.allow(acl("ops", "dlq.c", kadm.OpCreate))
		n.as(n.ops, 201, "PUT", "/v1/queues/c", `{"topics":["jobs"]}`)

		n.as(n.admin, 201, "PUT", "/v1/queues/d", `{"topics":["jobs"]}`)
		for _, value := range []string{`"dlq.d"`, `""`, `null`} {
			n.as(n.ops, 403, "PUT", "/v1/queues/d", `{"configs":{"errors.deadletterqueue.topic.name":`+value+`}}`)
		}

		// Kafka's older request removes the configs that it leaves out.
		n.revoke(acl("ops", "jobs", kadm.OpRead))
		n.as(n.ops, 403, "PUT", "/v1/queues/c", `{"configs":{"errors.deadletterqueue.copy.erasable.enable":null}}`)
		replace := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "c"}}}
		if code := n.overKafka(n.ops, replace).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode; code != kerr.TopicAuthorizationFailed.Code {
			t.Errorf("removing all configs has code %d", code)
		}
	})
}
