package httpapi_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server"
)

// queueUsers is a secured node on which ops configures all queues, and only the worker reads the salaries.
type queueUsers struct {
	*securedNode

	admin, ops, worker who
}

func (n *queueUsers) as(user who, want int, method, target, body string) string {
	n.t.Helper()
	status, _, text := n.request(user, method, target, body, "Content-Type", "application/json")
	if status != want {
		n.t.Errorf("%s: %s %s %s: %d %s", user.user, method, target, body, status, text)
	}
	return text
}

func (n *queueUsers) overKafka(user who, request kmsg.Request) kmsg.Response {
	n.t.Helper()
	kafka := n.kafkaAs(user)
	defer kafka.Close()
	response, err := kafka.Request(n.t.Context(), request)
	if err != nil {
		n.t.Fatal(err)
	}
	return response
}

// configure sets the dead-letter topic with the request that replaces all configs.
func (n *queueUsers) configure(user who, queue, target string) int16 {
	return n.overKafka(user, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: queue,
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "errors.deadletterqueue.topic.name", Value: &target}},
	}}}).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode
}

func (n *queueUsers) join(queue string) int16 {
	request := &kmsg.ShareGroupHeartbeatRequest{GroupID: queue, MemberID: "m", SubscribedTopicNames: []string{"salaries"}}
	return n.overKafka(n.worker, request).(*kmsg.ShareGroupHeartbeatResponse).ErrorCode
}

func withLetters(topic, target string) string {
	return fmt.Sprintf(`{"topics":[%q],"configs":{"errors.deadletterqueue.topic.name":%q,"errors.deadletterqueue.copy.record.enable":true,%s}}`, topic, target, noHold)
}

func TestQueuesExtendNoRights(t *testing.T) {
	withSecuredNode(t, func(secured *securedNode) {
		n := &queueUsers{secured, who{certificate: true}, who{user: "ops", password: "secret"}, who{user: "worker", password: "secret"}}
		for _, topic := range []string{"salaries", "ops", "dlq.ops", "dlq.hr", "dlq.new"} {
			n.as(n.admin, 201, "POST", "/v1/topics", `{"name":"`+topic+`","configs":{"errors.deadletterqueue.group.enable":true}}`)
			if topic != "salaries" {
				n.allow(acl("ops", topic, kadm.OpRead))
			}
		}
		for _, user := range []who{n.ops, n.worker} {
			n.addUser(user.user, user.password)
			n.allow(routeAccess{group: "*", operation: kadm.OpRead}.acl(user.user))
		}
		n.allow(routeAccess{group: "*", operation: kadm.OpAlterConfigs}.acl("ops"))
		n.allow(acl("ops", "dlq.ops", kadm.OpWrite))
		n.allow(acl("worker", "salaries", kadm.OpRead))

		n.addTopicAfterDeadLetters()
		n.writeToForeignLetters()
		n.revokeAfterDeadLetters()

		const hold = `{"topics":["ops"],"configs":{"share.retention.hold.enable":true,` + noLetters + `}}`
		n.as(n.ops, 403, "PUT", "/v1/queues/held", hold)
		n.allow(acl("ops", "ops", kadm.OpAlterConfigs))
		n.as(n.ops, 201, "PUT", "/v1/queues/held", hold)
		n.as(n.worker, 403, "PUT", "/v1/queues/held", `{"topics":["salaries"]}`)
	})
}

func (n *queueUsers) addTopicAfterDeadLetters() {
	n.as(n.ops, 201, "PUT", "/v1/queues/a", withLetters("ops", "dlq.ops"))
	n.as(n.worker, 403, "PUT", "/v1/queues/a", `{"topics":["salaries"]}`)
	n.as(n.admin, 403, "PUT", "/v1/queues/a", `{"topics":["salaries"]}`)
	denied := kerr.TopicAuthorizationFailed.Code
	if n.configure(n.ops, "b", "dlq.ops") != 0 || n.configure(n.admin, "hr", "dlq.hr") != 0 {
		n.t.Fatal("cannot configure a group before its first member")
	}
	reset := n.overKafka(n.worker, &kmsg.AlterShareGroupOffsetsRequest{GroupID: "b", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic: "salaries", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}},
	}}}).(*kmsg.AlterShareGroupOffsetsResponse)
	if joined := n.join("b"); reset.ErrorCode != denied || joined != denied {
		n.t.Errorf("a reset adds the topic with code %d, and a heartbeat with %d", reset.ErrorCode, joined)
	}
	if code := n.join("hr"); code != 0 {
		n.t.Errorf("the worker cannot join a group that the administrator has configured: %d", code)
	}
}

func (n *queueUsers) writeToForeignLetters() {
	n.as(n.ops, 403, "PUT", "/v1/queues/c", withLetters("ops", "dlq.hr"))
	n.as(n.ops, 403, "PUT", "/v1/queues/hr", `{"topics":["ops"]}`)
	if n.configure(n.ops, "c", " dlq.hr ") == 0 {
		n.t.Error("Read is enough over Kafka")
	}
	n.allow(acl("ops", "*", kadm.OpCreate))
	n.as(n.ops, 403, "PUT", "/v1/queues/c", withLetters("ops", "dlq.hr"))
	n.as(n.ops, 201, "PUT", "/v1/queues/c", withLetters("ops", "dlq.new"))
	// A worker may repeat the declaration of a queue that is set up already.
	n.as(n.admin, 201, "PUT", "/v1/queues/d", withLetters("ops", "dlq.hr"))
	n.as(n.ops, 200, "PUT", "/v1/queues/d", withLetters("ops", "dlq.hr"))
}

func (n *queueUsers) revokeAfterDeadLetters() {
	n.revoke(acl("ops", "ops", kadm.OpRead))
	defer n.allow(acl("ops", "ops", kadm.OpRead))
	n.as(n.admin, 201, "POST", "/v1/topics/ops/records", `"private"`)
	receipt := regexp.MustCompile(`"receipt":("[^"]+")`).FindStringSubmatch(n.as(n.admin, 200, "POST", "/v1/topics/ops/queues/a/receive", ""))[1]
	n.as(n.admin, 200, "POST", "/v1/topics/ops/queues/a/acknowledge", `{"reject":[`+receipt+`]}`)
	copied := func() bool {
		time.Sleep(3 * time.Second)
		return strings.Contains(n.as(n.ops, 200, "GET", "/v1/topics/dlq.ops/records", ""), "private")
	}
	if copied() || !strings.Contains(n.as(n.admin, 200, "GET", "/v1/queues/a", ""), "User:ops") {
		n.t.Error("the letter does not wait with its reason after the permission was revoked")
	}
	if n.as(n.admin, 200, "PUT", "/v1/queues/a", withLetters("ops", "dlq.ops")); !copied() {
		n.t.Error("the letter still waits after the administrator has named the topic")
	}
}

// An anonymous client leaves a queue without a sponsor, as an older release does.
func TestQueueWithoutSponsorTakesNoFurtherTopic(t *testing.T) {
	withSecuredNode(t, func(secured *securedNode) {
		n := &queueUsers{securedNode: secured, admin: who{certificate: true}, worker: who{certificate: true}}
		for _, topic := range []string{"salaries", "ops", "more", "dlq.ops"} {
			n.as(n.admin, 201, "POST", "/v1/topics", `{"name":"`+topic+`","configs":{"errors.deadletterqueue.group.enable":true}}`)
		}
		n.as(who{}, 201, "PUT", queuePath, withLetters("ops", "dlq.ops"))
		n.as(who{}, 200, "PUT", queuePath, `{"topics":["more"]}`)
		n.as(n.admin, 200, "PUT", queuePath, `{"topics":["ops"]}`)
		if text := n.as(n.admin, 403, "PUT", queuePath, `{"topics":["salaries"]}`); !strings.Contains(text, "dlq.ops") {
			t.Errorf("the error does not name the dead-letter topic: %s", text)
		}
		if code := n.join("q"); code != kerr.TopicAuthorizationFailed.Code {
			t.Errorf("a heartbeat adds the topic with code %d", code)
		}
		n.as(n.admin, 200, "PUT", queuePath, withLetters("salaries", "dlq.ops"))
	}, func(c *server.Config) { c.Auth = server.AuthOptional })
}
