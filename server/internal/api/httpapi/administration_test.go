package httpapi_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/tests/testcluster"
)

func TestTopicAdministration(t *testing.T) {
	withNode(t, func(n *node) {
		const topic = "/v1/topics/orders"
		n.call(201, "POST", "/v1/topics", `{"name":"orders","partitions":2,"configs":{"retention.ms":3600000}}`)
		n.says("topic-exists", 409, "POST", "/v1/topics", `{"name":"orders"}`)
		for _, body := range []string{``, `{"name":"a b"}`, `{"name":"a","partitions":0}`, `{"name":"a","partitons":1}`, `{"name":"a","configs":{"x":1}}`} {
			n.call(400, "POST", "/v1/topics", body)
		}
		n.produce(&kgo.Record{Topic: "orders", Value: []byte("v")})
		n.says(`{"name":"orders","partitions":2,"records":1,"bytes":`, 200, "GET", "/v1/topics?view=summary", "")
		n.says(`{"name":"retention.ms","value":"3600000","set":true`, 200, "GET", topic, "")

		// Neither half of a change is made if the other is invalid.
		n.call(400, "PATCH", topic, `{"partitions":1,"configs":{"retention.ms":5000}}`)
		n.call(400, "PATCH", topic, `{"partitions":9,"configs":{"retention.ms":"soon"}}`)
		n.says(`"retention.ms":"3600000"`, 200, "GET", topic, "")
		n.says(`"partitions":2,`, 200, "GET", topic, "")
		n.call(200, "PATCH", topic, `{"partitions":3,"configs":{"retention.ms":null}}`)
		n.says(`{"name":"retention.ms","value":"604800000","set":false`, 200, "GET", topic, "")
		n.says(`"partitions":3,`, 200, "GET", topic, "")

		n.call(204, "DELETE", topic, "")
		n.call(404, "DELETE", topic, "")
		n.call(404, "GET", topic, "")
		n.call(400, "DELETE", "/v1/topics/__consumer_offsets", "")
	})
}

func TestPreviewOfLosses(t *testing.T) {
	withNode(t, func(n *node) {
		const topic = "/v1/topics/clicks"
		n.call(201, "POST", "/v1/topics", `{"name":"clicks","partitions":1,"configs":{"retention.ms":-1}}`)
		for _, age := range []time.Duration{30 * 24 * time.Hour, time.Hour, time.Hour, 0} {
			n.produce(&kgo.Record{Topic: "clicks", Key: []byte("k"), Value: []byte("v"), Timestamp: time.Now().Add(-age)})
		}
		for query, want := range map[string]string{
			"retention.ms&value=604800":              `[{"config":"retention.ms","limit":604800,"records":3}]`,
			"retention.ms":                           `[{"config":"retention.ms","limit":604800000,"records":1}]`,
			"retention.ms&value=9223372036854775807": `[]`,
			"retention.bytes&value=1":                `[{"config":"retention.bytes","limit":1,"records":3}]`,
			"retention.bytes&value=100000":           `[]`,
			"cleanup.policy&value=compact":           `[{"config":"cleanup.policy","records":4}]`,
			"max.message.bytes&value=1000":           `[]`,
		} {
			n.says(`{"losses":`+want+`}`, 200, "GET", topic+"/losses?config="+query, "")
		}
		for _, query := range []string{"", "config=retention.ms&value=7d", "config=retension.ms&value=1"} {
			n.call(400, "GET", topic+"/losses?"+query, "")
		}
		n.says(`"retention.ms":"-1"`, 200, "GET", topic, "")

		// A retention that has had no effect begins to apply with the policy.
		n.call(200, "PATCH", topic, `{"configs":{"cleanup.policy":"compact","retention.ms":60000,"min.compaction.lag.ms":9000000000}}`)
		n.says(`{"losses":[]}`, 200, "GET", topic+"/losses?config=retention.ms&value=1", "")
		n.says(`"limit":60000,"records":3}`, 200, "GET", topic+"/losses?config=cleanup.policy&value=delete", "")
		n.says(`{"config":"cleanup.policy","records":3}`, 200, "GET", topic+"/losses?config=min.compaction.lag.ms&value=60000", "")
	})
}

func TestOffsetReset(t *testing.T) {
	withNode(t, func(n *node) {
		const group = "/v1/groups/a%2Fb"
		n.createTopic("jobs", 1, nil)
		for i := range 10 {
			n.produce(&kgo.Record{Topic: "jobs", Value: fmt.Append(nil, i)})
		}
		commit := func(want, to int) {
			t.Helper()
			n.call(want, "PUT", group+"/offsets", fmt.Sprintf(`{"topic":"jobs","partitions":[{"partition":0,"to":%d}]}`, to))
		}
		n.says("unknown-group", 404, "GET", group, "")
		commit(400, 11)
		commit(204, 4)
		n.says(`"topics":["jobs"],"lag":6`, 200, "GET", "/v1/groups", "")
		for target, to := range map[string]int{"to=earliest": 0, "to=latest": 10, "to=7": 7, "shift=-1": 3, "shift=-9": 0, "to=in+30s": 10} {
			n.says(fmt.Sprintf(`"from":4,"to":%d,`, to), 200, "GET", group+"/reset?topic=jobs&"+target, "")
		}
		for _, query := range []string{"topic=jobs", "to=0", "topic=jobs&to=soon", "topic=jobs&to=2199-01-01", "topic=jobs&to=1700000000000", "topic=jobs&to=0&shift=1", "topic=jobs&to=0&partition=1"} {
			n.call(400, "GET", group+"/reset?"+query, "")
		}

		stale := n.call(200, "GET", group+"/reset?topic=jobs&shift=1", "")
		commit(204, 8)
		n.says("offsets-moved", 409, "PUT", group+"/offsets", stale)
		plan := n.call(200, "GET", group+"/reset?topic=jobs&to=earliest", "")
		n.call(204, "PUT", group+"/offsets", plan)
		offsets, err := n.admin.FetchOffsets(n.t.Context(), "a/b")
		if at, found := offsets.Lookup("jobs", 0); err != nil || !found || at.At != 0 {
			t.Errorf("Kafka's clients see %v, %v", offsets, err)
		}

		n.call(204, "DELETE", group, "")
		n.call(404, "DELETE", group, "")
	})
}

func TestConsumersCannotFloodTheAuditLog(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.restore()
		n.addUser("alice", "secret")
		n.allow(acl("alice", "public", kadm.OpRead))
		n.allow(routeAccess{group: "g", operation: kadm.OpRead}.acl("alice"))
		statuses := map[int]int{}
		for range 30 {
			status, _, _ := n.request(who{user: "alice", password: "secret"}, "PUT", "/v1/groups/g/offsets", toStart)
			statuses[status]++
		}
		if statuses[204] < 10 || statuses[429] < 10 {
			t.Errorf("statuses %v", statuses)
		}
	})
}

func TestExplanationNamesACLsForSingleHosts(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		n.allow(kadm.NewACLs().Topics("t").Allow("User:bob").AllowHosts("10.0.0.7").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral))
		for host, want := range map[string]string{
			"":         `"allowed":false,"reason":"No ACL allows it. Some ACLs name a host`,
			"10.0.0.7": `"allowed":true`,
			"10.0.0.8": `"allowed":false,"reason":"No ACL allows it.","acls":[]`,
		} {
			_, _, text := n.request(who{certificate: true}, "GET", "/v1/access/explanation?principal=bob&operation=read&resource=topic:t&host="+host, "")
			if !strings.Contains(text, want) {
				t.Errorf("from %q: %s", host, text)
			}
		}
	})
}

// Each node answers for all coordinators and leaders, and goes on without one of them.
func TestAdministrationOnEveryNode(t *testing.T) {
	c := testcluster.Embedded(t, 3)
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	says := func(node int, method, target, body, want string) {
		t.Helper()
		c.Eventually(method+" "+target, func(ctx context.Context) error {
			request, err := http.NewRequestWithContext(ctx, method, "http://"+c.HTTP(node)+target, strings.NewReader(body))
			if err != nil {
				return err
			}
			response, err := web.Do(request)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			text, err := io.ReadAll(response.Body)
			if got := fmt.Sprint(response.StatusCode, " ", string(text)); err == nil && !strings.Contains(got, want) {
				return fmt.Errorf("node %d: %s, wanted %s", node, got, want)
			}
			return err
		})
	}
	says(1, "POST", "/v1/topics", `{"name":"jobs","partitions":1}`, "201")
	kafka, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.TransactionalID("open"), kgo.ConsumerGroup("workers"), kgo.ConsumeTopics("jobs"))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	for node := 1; node <= 3; node++ {
		says(node, "POST", "/v1/topics/jobs/records", "v", fmt.Sprintf(`"offset":%d`, node-1))
		says(node, "PUT", fmt.Sprintf("/v1/groups/g%d/offsets", node), `{"topic":"jobs","partitions":[{"partition":0,"to":1}]}`, "204")
	}
	// A write to many partitions must stay within what a leader takes from another node at once.
	says(1, "POST", "/v1/topics", `{"name":"wide","partitions":600}`, "201")
	var wide strings.Builder
	for partition := range 600 {
		fmt.Fprintf(&wide, `{"partition":%d,"value":""}`+"\n", partition)
	}
	for node := 1; node <= 3; node++ {
		says(node, "GET", "/v1/topics/wide/records?limit=1", "", "200")
		response, err := web.Post("http://"+c.HTTP(node)+"/v1/topics/wide/records", lines, strings.NewReader(wide.String()))
		if err != nil || response.Body.Close() != nil || response.StatusCode != http.StatusCreated {
			t.Fatalf("a write to 600 partitions through node %d: %v, %v", node, response, err)
		}
	}
	if err := kafka.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "jobs"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	for node := 1; node <= 3; node++ {
		says(node, "GET", "/v1/cluster/health", "", `"status":"`)
		says(node, "GET", "/v1/groups/g1", "", `"offset":1,"lag":3`)
		says(node, "GET", "/v1/groups/workers", "", `"member":"`)
		says(node, "PUT", "/v1/groups/workers/offsets", `{"topic":"jobs","partitions":[{"partition":0,"to":1}]}`, "group-active")
		says(node, "DELETE", "/v1/groups/workers", "", "group-active")
		says(node, "GET", "/v1/transactions", "", `"openOffset":3`)
		says(node, "GET", "/v1/topics/jobs/records", "", `"transaction":"open"`)
	}
	if err := kafka.EndTransaction(t.Context(), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	kafka.Close()
	c.Stop(1)
	says(2, "GET", "/v1/cluster/health", "", "Node 1 is unreachable")
	says(2, "GET", "/v1/groups", "", `"name":"g3"`)
	says(2, "GET", "/v1/transactions", "", `"transactions":[]`)
	says(3, "GET", "/v1/topics/jobs/records", "", `"transaction":"aborted"`)
}
