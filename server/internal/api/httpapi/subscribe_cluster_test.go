package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/tests/testcluster"
)

// Leaders and followers send the same events, accept each other's cursors, and end a subscription
// when they lose the majority.
func TestSubscribeOnEveryNode(t *testing.T) {
	c := testcluster.Embedded(t, 3)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	if _, err := kadm.NewClient(kafka).CreateTopic(t.Context(), 1, 3, map[string]*string{"eventstore.enable": new("true")}, "orders"); err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	var f *feed
	cursor, count := "", 0
	for node := 1; node <= 3; node++ {
		resource := c.HTTP(node) + topicEvents
		c.Eventually("the node serves the topic", func(ctx context.Context) error {
			_, err := testcluster.Get(ctx, c.ClientConfig().Security, resource)
			return err
		})
		f = openFeed(t, web, "http://"+resource, "Last-Event-ID", cursor)
		defer f.close()
		var records []*kgo.Record
		for i := range 200 {
			records = append(records, &kgo.Record{Topic: "orders", Key: fmt.Append(nil, i%2), Value: []byte(strings.Repeat("x", 3000))})
		}
		if err := kafka.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		for range records {
			m := f.nextData()
			if want := fmt.Sprintf("%d@%d", count%2, count/2); names(t, "["+m.data+"]")[0] != want {
				t.Fatalf("node %d: want %s, got %.300s", node, want, m.data)
			}
			cursor, count = m.id, count+1
		}
	}
	c.Stop(1)
	c.Stop(2)
	f.wantProblem("no-leader")
}
