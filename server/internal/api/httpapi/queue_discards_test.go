package httpapi_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDiscardedMessagesAreCounted(t *testing.T) {
	withNode(t, func(n *node) {
		declare := func(queue, topic string) {
			n.request("PUT", "/v1/queues/"+queue, `{"topics":["`+topic+`"]}`, "Content-Type", "application/json")
		}
		discards := func(want, method, target, body string) {
			t.Helper()
			status, header, text := n.request(method, target, body, "Content-Type", "application/json")
			if got := header.Get("Discarded-Messages"); got != want {
				t.Errorf("%s %s %s: %q discarded, want %q: %d %s", method, target, body, got, want, status, text)
			}
		}
		for _, topic := range []string{"jobs", "other"} {
			n.createTopic(topic, 1, nil)
			for range 3 {
				n.call(201, "POST", "/v1/topics/"+topic+"/records", `"job"`)
			}
			declare("q", topic)
			declare("r", topic)
		}
		discards("3", "POST", queuePath+"/reset", `{"topic":"jobs","from":"latest"}`)
		discards("0", "POST", queuePath+"/reset", `{"topic":"jobs","from":"earliest"}`)
		discards("6", "DELETE", "/v1/topics/other", "")
		discards("3", "DELETE", queuePath, "")
		discards("", "DELETE", queuePath, "")

		// A trim is part of the queue's own counts. Kafka's responses have no field for the other changes.
		ctx, start := n.t.Context(), kadm.Offsets{}
		start.AddOffset("jobs", 0, 1, -1)
		_, _ = n.admin.DeleteRecords(ctx, start)
		n.says(`"expired":1`, 200, "GET", "/v1/queues/r", "")
		declare("s", "jobs")
		declare("t", "jobs")
		_, _ = n.kafka.Request(ctx, &kmsg.DeleteShareGroupOffsetsRequest{GroupID: "t", Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: "jobs"}}})
		_, _ = n.admin.DeleteGroup(ctx, "s")
		_, _ = n.admin.DeleteTopic(ctx, "jobs")
		if _, _, text := n.request("GET", "/metrics", ""); !strings.Contains(text, "\nstela_queue_discarded_records_total 18\n") {
			t.Error("the metric does not count 18 messages")
		}

		n.createTopic("mail", 1, nil)
		n.createTopic("dlq.mail", 1, map[string]*string{"errors.deadletterqueue.group.enable": new("true")})
		n.request("PUT", "/v1/queues/m", `{"topics":["mail"],"configs":{"errors.deadletterqueue.topic.name":"dlq.mail"}}`, "Content-Type", "application/json")
		n.call(201, "POST", "/v1/topics/dlq.mail/records", `"letter"`)
		discards("1", "DELETE", "/v1/topics/dlq.mail", "")
	})
}
