package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestStuckConsumersAreVisible(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ctx := testcluster.NewVirtual(t, 1), t.Context()
		connect := func(more ...kgo.Opt) *kgo.Client {
			config := c.ClientConfig()
			options, err := config.KafkaOptions()
			if err != nil {
				t.Fatal(err)
			}
			kafka, err := kgo.NewClient(append(options, more...)...)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(kafka.Close)
			return kafka
		}
		expect := func(path string, parts ...string) {
			t.Helper()
			c.Eventually(path, func(context.Context) error {
				status, body := c.GetFrom(1, path)
				for _, part := range parts {
					if !strings.Contains(body, part) {
						return fmt.Errorf("the response with status %d lacks %s", status, part)
					}
				}
				return nil
			})
		}
		producer := connect()
		admin := kadm.NewClient(producer)
		if _, err := admin.CreateTopic(ctx, 1, -1, nil, "t"); err != nil {
			t.Fatal(err)
		}
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		commit := func(group string, at int64) {
			if err := admin.CommitAllOffsets(ctx, group, kadm.Offsets{"t": {0: {Topic: "t", At: at}}}); err != nil {
				t.Error(err)
			}
		}
		lag := func(group string, records int) string {
			return fmt.Sprintf("stela_kafka_consumer_group_lag_max{group=%q,topic=\"t\"} %d\n", group, records)
		}

		connect(kgo.ConsumerGroup("stuck"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
		expect("/metrics", lag("stuck", 3))
		expect("/v1/groups/stuck", `"offset":-1,"lag":3`)
		expect("/v1/groups", `"lag":3`)

		for _, name := range []string{"lager-\xe4", "lager-\xf6", "lager-\ufffd", `"lager-\xe4"`} {
			commit(name, 1)
		}
		expect("/metrics", lag(`"lager-\xe4"`, 2), lag(`"lager-\xf6"`, 2), lag("lager-\ufffd", 2))

		var commits sync.WaitGroup
		for i := range 2000 {
			commits.Go(func() { commit(fmt.Sprint("anonymous.", i), 3) })
		}
		commits.Wait()
		commit("crashed", 2)
		expect("/metrics", lag("stuck", 3), lag("crashed", 1), `series_left_out{of="group"} 6`)

		if all, err := kadm.NewClient(connect()).ListTopicsWithInternal(ctx); err != nil || !all["__consumer_offsets"].IsInternal {
			t.Errorf("got the topics %v (%v), want __consumer_offsets among them", all.Names(), err)
		}
	})
}
