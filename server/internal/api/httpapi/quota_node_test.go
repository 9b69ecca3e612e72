package httpapi_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

// TestQuotaOfAUser: what a user sends to Kafka's port counts over HTTP, too.
func TestQuotaOfAUser(t *testing.T) {
	withSecuredNode(t, func(n *securedNode) {
		yes := "true"
		if _, err := n.admin.CreateTopic(n.t.Context(), 1, -1, map[string]*string{"eventstore.enable": &yes}, "orders"); err != nil {
			t.Fatal(err)
		}
		for _, user := range []string{"alice", "bob"} {
			n.addUser(user, "secret")
			n.allow(acl(user, "orders", kadm.OpWrite))
		}
		changed, err := n.admin.AlterClientQuotas(n.t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user"}}, Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1000}},
		}})
		if err != nil || changed[0].Err != nil {
			t.Fatal(err, changed)
		}
		options, err := client.Config{
			Brokers: []string{"n1:9092"}, Dial: n.dial, Security: client.Security{TLS: n.tls, User: "alice", Password: "secret"},
		}.KafkaOptions()
		if err != nil {
			t.Fatal(err)
		}
		kafka, err := kgo.NewClient(append(options, kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		if err != nil {
			t.Fatal(err)
		}
		defer kafka.Close()
		record := &kgo.Record{Topic: "orders", Key: []byte("1"), Value: []byte(strings.Repeat("v", 20_000))}
		if err := kafka.ProduceSync(n.t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
		for user, want := range map[string]int{"alice": 429, "bob": 201} {
			as := who{user: user, password: "secret"}
			if status, _, text := n.request(as, "POST", "/v1/topics/orders/streams/2", "["+event(user, "0")+"]", "Content-Type", batch); status != want {
				t.Errorf("append as %s: %d %s, wanted %d", user, status, text, want)
			}
		}
	})
}
