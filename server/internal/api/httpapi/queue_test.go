package httpapi_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
)

const (
	queuePath       = "/v1/queues/q"
	receivePath     = "/v1/topics/jobs/queues/q/receive"
	acknowledgePath = "/v1/topics/jobs/queues/q/acknowledge"
)

func TestQueueOverHTTP(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("jobs", 1, nil)
		n.call(201, "POST", "/v1/topics/jobs/records", `{"key":"k","value":"a"}`+"\n"+`{"value":"b"}`, "Content-Type", "application/jsonl")
		n.says("create it first", 404, "POST", receivePath, "")
		n.call(201, "PUT", queuePath, `{"topics":["jobs"],"configs":{"share.retry.backoff.ms":0}}`)
		n.call(200, "PUT", queuePath, `{"topics":["jobs"]}`)
		var got struct{ Messages []struct{ Receipt string } }
		if err := json.Unmarshal([]byte(n.call(200, "POST", receivePath+"?limit=5", "")), &got); err != nil || len(got.Messages) != 2 {
			n.t.Fatalf("%+v, %v", got, err)
		}
		n.says(`"backlog":2,"inFlight":2`, 200, "GET", "/v1/queues", "")
		a, b := got.Messages[0].Receipt, got.Messages[1].Receipt
		n.call(400, "POST", acknowledgePath, fmt.Sprintf(`{"accept":[%q],"release":[%[1]q]}`, a))
		n.call(200, "POST", acknowledgePath, fmt.Sprintf(`{"accept":[%q]}`, a))
		n.says(fmt.Sprintf(`"stale":[%q]`, a), 409, "POST", acknowledgePath, fmt.Sprintf(`{"accept":[%q],"release":[%q]}`, a, b))
		n.says(`"deliveries":2`, 200, "POST", receivePath, "")
		n.says(`"accepted":1,"retried":1`, 200, "GET", queuePath, "")
		n.says(`stela_queue_in_flight_records{queue="q"} 1`, 200, "GET", "/metrics", "")
		begin := time.Now()
		if n.says(`"messages":[]`, 200, "POST", receivePath+"?wait=3", ""); time.Since(begin).Round(time.Second) != 3*time.Second {
			t.Errorf("waited for %v", time.Since(begin))
		}
	})
}

func TestWrongRequestsToQueues(t *testing.T) {
	withNode(t, func(n *node) {
		n.createTopic("jobs", 1, map[string]*string{"retention.ms": new("3600000")})
		n.call(204, "PUT", "/v1/groups/g/offsets", `{"topic":"jobs","partitions":[{"partition":0,"to":0}]}`)
		n.says("name-taken", 409, "PUT", "/v1/queues/g", `{"topics":["jobs"]}`)
		n.says("no-dead-letter-topic", 422, "PUT", queuePath, `{"topics":["jobs"],"configs":{"errors.deadletterqueue.topic.name":"dlq.jobs"}}`)
		n.call(404, "PUT", queuePath, `{"topics":["missing"]}`)
		for _, body := range []string{``, `{}`, `{"topic":"jobs"}`, `{"topics":["jobs"],"from":"soon"}`, `{"topics":["jobs"],"configs":{"share.x":1}}`} {
			n.call(400, "PUT", queuePath, body)
		}
		n.call(404, "GET", queuePath, "")
		n.createTopic("dlq.own", 1, map[string]*string{"errors.deadletterqueue.group.enable": new("true")})
		n.says("choose another one", 400, "PUT", queuePath, `{"topics":["dlq.own"],"configs":{"errors.deadletterqueue.topic.name":"dlq.own"}}`)

		n.call(201, "PUT", queuePath, `{"topics":["jobs"],"configs":{`+noLetters+`,`+noHold+`}}`)
		const delayed = "/v1/topics/jobs/records?header=deliver-at="
		n.says("a longer retention.ms", 422, "POST", delayed+time.Now().Add(2*time.Hour).UTC().Format(time.RFC3339), "a")
		n.says("use a time like", 422, "POST", delayed+"5m", "a")
		for _, query := range []string{"?limit=0", "?limit=1001", "?wait=9", "?max=1"} {
			n.call(400, "POST", receivePath+query, "")
		}
		n.says("use the query", 400, "POST", receivePath, `{"limit":5}`)
		for _, body := range []string{`{}`, `{"accept":["x"]}`, `{"ack":["x"]}`, someReceipt} {
			n.call(400, "POST", acknowledgePath, body)
		}
		for _, place := range []string{"1/0", "-1/0", "0/-1", "0/x", "0/9223372036854775807", "0/0?all=1"} {
			n.call(400, "DELETE", "/v1/topics/jobs/queues/q/messages/"+place, "")
		}
		for _, query := range []string{"offset=1", "partition=0", "partition=0&offset=0&limit=1"} {
			n.says("one dead letter", 400, "POST", queuePath+"/redrive?"+query, "")
		}
		n.says("has no dead-letter topic", 400, "POST", queuePath+"/redrive", "")
	})
}

// kafkaAs returns a Kafka client that logs in as a user. The caller closes it.
func (n *securedNode) kafkaAs(as who) *kgo.Client {
	security := client.Security{TLS: n.tls.Clone(), User: as.user, Password: as.password}
	if !as.certificate {
		security.TLS.GetClientCertificate = nil
	}
	options, err := client.Config{Brokers: []string{"n1:9092"}, Dial: n.dial, Security: security}.KafkaOptions()
	if err != nil {
		n.t.Fatal(err)
	}
	kafka, err := kgo.NewClient(options...)
	if err != nil {
		n.t.Fatal(err)
	}
	return kafka
}

// TestQueueAccess grants one permission after another. Each request must fail until it has its last one.
func TestQueueAccess(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		admin, alice := who{certificate: true}, who{user: "alice", password: "secret"}
		n.addUser(alice.user, alice.password)
		call := func(as who, want int, method, target, body string) string {
			n.t.Helper()
			status, _, text := n.request(as, method, target, body, "Content-Type", "application/json")
			if status != want {
				n.t.Errorf("%s %s: %d %s", method, target, status, text)
			}
			return text
		}
		call(admin, 201, "POST", "/v1/topics", `{"name":"jobs"}`)
		call(admin, 201, "POST", "/v1/topics", `{"name":"dlq.jobs","configs":{"errors.deadletterqueue.group.enable":true}}`)
		call(admin, 201, "PUT", queuePath, `{"topics":["jobs"],"configs":{"errors.deadletterqueue.topic.name":"dlq.jobs"}}`)
		if text := call(alice, 200, "GET", "/v1/queues", ""); strings.Contains(text, `"q"`) {
			t.Errorf("without any permission: %s", text)
		}
		n.allow(routeAccess{group: "q", operation: kadm.OpRead}.acl("alice"))
		if text := call(alice, 200, "GET", queuePath, ""); strings.Contains(text, "jobs") {
			t.Errorf("without a permission for the topics: %s", text)
		}
		call(alice, 403, "POST", receivePath, "")
		call(alice, 403, "GET", "/v1/topics/dlq.jobs/queues/q/messages", "")
		call(alice, 403, "DELETE", "/v1/topics/jobs/queues/q/messages/0/0", "")
		call(alice, 403, "POST", acknowledgePath, someReceipt)
		call(alice, 403, "PUT", queuePath, `{"topics":["jobs"]}`)
		call(alice, 403, "POST", queuePath+"/reset", `{"topic":"jobs","from":"latest"}`)
		n.allow(acl("alice", "jobs", kadm.OpRead))
		call(alice, 403, "PUT", queuePath, `{"configs":{"share.delivery.count.limit":1}}`)
		call(alice, 403, "POST", queuePath+"/redrive", "")
		n.allow(acl("alice", "dlq.jobs", kadm.OpRead))
		call(alice, 403, "POST", queuePath+"/redrive", "")
		n.allow(acl("alice", "jobs", kadm.OpWrite))
		call(alice, 200, "POST", queuePath+"/redrive", "")

		// Dead letters must not carry records out of a topic, or into one, that a user may not read.
		n.allow(routeAccess{group: "q", operation: kadm.OpAlterConfigs}.acl("alice"))
		kafka := n.kafkaAs(alice)
		for _, topic := range []string{"jobs", "dlq.jobs", ""} {
			want := 200
			if topic != "" {
				want = 403
				n.revoke(acl("alice", topic, kadm.OpRead))
			}
			call(alice, want, "PUT", queuePath, `{"configs":{"errors.deadletterqueue.topic.name":"dlq.jobs"}}`)
			request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "q",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "errors.deadletterqueue.topic.name", Value: new("dlq.jobs")}},
			}}}
			if response, err := request.RequestWith(n.t.Context(), kafka); err != nil || (response.Resources[0].ErrorCode == 0) != (want == 200) {
				t.Errorf("over Kafka, without Read on %q: %+v, %v", topic, response, err)
			}
			if topic != "" {
				n.allow(acl("alice", topic, kadm.OpRead))
			}
		}
		kafka.Close()

		// A permission that is revoked during a long poll counts, and the message stays in the queue.
		revoked := make(chan struct{})
		time.AfterFunc(time.Second, func() {
			defer close(revoked)
			n.revoke(acl("alice", "jobs", kadm.OpRead))
			call(admin, 201, "POST", "/v1/topics/jobs/records", `"secret"`)
		})
		call(alice, 403, "POST", receivePath+"?wait=5", "")
		<-revoked
		if text := call(admin, 200, "POST", receivePath, ""); !strings.Contains(text, `"deliveries":1`) {
			t.Errorf("after the refusal: %s", text)
		}
	})
}
