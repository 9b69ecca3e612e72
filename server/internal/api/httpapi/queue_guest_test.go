package httpapi_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
)

// readersConfigs decline the defaults for which a reader of the topic lacks the permissions.
const readersConfigs = noLetters + "," + noHold

const strictQueue = `{"topics":["salaries"],"configs":{` + readersConfigs + `,"share.delays.enable":true,"share.key.order.enable":true}}`

// withReader runs a node on which ops owns the topic salaries, which has one record. The worker may
// read that topic, and configure any group.
func withReader(t *testing.T, test func(*queueUsers)) {
	withSecuredNode(t, func(secured *securedNode) {
		n := &queueUsers{secured, who{certificate: true}, who{user: "ops", password: "secret"}, who{user: "worker", password: "secret"}}
		n.addUser("ops", "secret")
		n.addUser("worker", "secret")
		n.as(n.admin, 201, "POST", "/v1/topics", `{"name":"salaries","partitions":1}`)
		n.as(n.admin, 201, "POST", "/v1/topics/salaries/records", `"a"`)
		n.allow(acl("ops", "salaries", kadm.OpAll))
		n.allow(acl("worker", "salaries", kadm.OpRead))
		n.allow(routeAccess{group: "*", operation: kadm.OpAll}.acl("worker"))
		test(n)
	})
}

// remind writes a job with a delay over HTTP, and returns the status and the body of the response.
func (n *queueUsers) remind(user who, delay time.Duration, headers ...string) (int, string) {
	line := fmt.Sprintf(`{"value":"a","headers":{"deliver-at":"%d"}}`, time.Now().Add(delay).UnixMilli())
	status, _, text := n.request(user, "POST", "/v1/topics/salaries/records", line, append(headers, "Content-Type", "application/x-ndjson")...)
	return status, text
}

// rejections returns the errors of a long delay over HTTP, a malformed one over Kafka, and a new partition.
func (n *queueUsers) rejections(user who) (texts []string) {
	if status, text := n.remind(user, 720*time.Hour); status != 201 {
		texts = append(texts, strings.ReplaceAll(text, `\"`, `"`))
	}
	builder := record.NewBuilder()
	builder.AddAt(0, time.Now().UnixMilli(), nil, []byte("a"), []record.Header{{Key: []byte("deliver-at"), Value: []byte("soon")}})
	batch, err := builder.AppendBatch(nil, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	produce := &kmsg.ProduceRequest{Topics: []kmsg.ProduceRequestTopic{{Topic: "salaries", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}
	if result := n.overKafka(user, produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0]; result.ErrorCode != 0 {
		texts = append(texts, *result.ErrorMessage+*result.ErrorRecords[0].ErrorMessage)
	}
	grow := &kmsg.CreatePartitionsRequest{ValidateOnly: true, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "salaries", Count: 2}}}
	if result := n.overKafka(user, grow).(*kmsg.CreatePartitionsResponse).Topics[0]; result.ErrorCode != 0 {
		texts = append(texts, fmt.Sprint(kerr.ErrorForCode(result.ErrorCode), *result.ErrorMessage))
	}
	return texts
}

func TestReadersQueueRestrictsNothing(t *testing.T) {
	const configsOnly = `{"configs":{"share.delays.enable":true,"share.key.order.enable":true}}`
	for name, create := range map[string]func(*queueUsers){
		"with the defaults": func(n *queueUsers) {
			n.as(n.worker, 201, "PUT", queuePath, `{"topics":["salaries"],"configs":{`+readersConfigs+`}}`)
		},
		"without delays": func(n *queueUsers) {
			n.as(n.worker, 201, "PUT", queuePath, `{"topics":["salaries"],"configs":{`+readersConfigs+`,"share.delays.enable":false}}`)
		},
		"with order per key": func(n *queueUsers) {
			if text := n.as(n.worker, 201, "PUT", queuePath, strictQueue); strings.Count(text, "AlterConfigs on topic salaries") != 2 {
				n.t.Errorf("no warnings about the delays and the order: %s", text)
			}
		},
		"by joining": func(n *queueUsers) {
			n.join("q")
			n.as(n.worker, 200, "PUT", queuePath, configsOnly)
			n.as(n.admin, 201, "POST", "/v1/topics/salaries/records", `"b"`)
		},
		"by a reset, which an administrator repeats": func(n *queueUsers) {
			for _, user := range []who{n.worker, n.admin} {
				n.overKafka(user, &kmsg.AlterShareGroupOffsetsRequest{GroupID: "q", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
					Topic: "salaries", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}},
				}}})
			}
			n.as(n.admin, 200, "PUT", queuePath, configsOnly)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withReader(t, func(n *queueUsers) {
				create(n)
				if got := n.rejections(n.ops); len(got) > 0 {
					t.Errorf("the owner gets %q", got)
				}
				if status, text := n.remind(n.ops, time.Hour, "Require-Delay", "true"); status != 201 {
					t.Errorf("a required delay gets %d %s", status, text)
				}
			})
		})
	}
}

func TestRestrictingQueueIsNamedToTheTopicsOwner(t *testing.T) {
	withReader(t, func(n *queueUsers) {
		n.as(n.worker, 201, "PUT", queuePath, strictQueue)
		n.as(n.admin, 200, "PUT", queuePath, `{"topics":["salaries"]}`)
		n.as(n.worker, 200, "PUT", queuePath, strictQueue) // A worker that restarts does not undo that.
		if got := strings.Join(n.rejections(n.ops), "\n"); strings.Count(got, `queue "q"`) != 4 {
			t.Errorf("the owner gets %s", got)
		}
		n.addUser("writer", "secret")
		n.allow(acl("writer", "salaries", kadm.OpWrite))
		if got := n.rejections(who{user: "writer", password: "secret"}); len(got) != 3 || strings.Contains(strings.Join(got, ""), `"q"`) {
			t.Errorf("a writer gets %q", got)
		}
	})
}
