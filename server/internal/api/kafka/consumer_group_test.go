package kafka_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// TestConsumerProtocol lets franz-go consume with the newer group protocol: members come and go, nothing is read twice, and the offsets
// are there when the group comes back.
func TestConsumerProtocol(t *testing.T) {
	address := node(t, func(c *server.Config) { c.BrokerConfigs = map[string]string{meta.KeyConsumerHeartbeatMs: "200"} })
	ctx := produceTimeout(t)
	admin := kadm.NewClient(client(t, address))
	for _, topic := range []string{"orders", "payments"} {
		if _, err := admin.CreateTopic(ctx, 6, 1, nil, topic); err != nil {
			t.Fatal(err)
		}
	}
	producer := client(t, address, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	sent := 0
	produce := func() {
		t.Helper()
		for i := range 12 {
			topic := []string{"orders", "payments"}[i%2]
			if err := producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: int32(i / 2), Value: fmt.Append(nil, sent)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			sent++
		}
	}
	member := func(options ...kgo.Opt) *kgo.Client {
		return client(t, address, append([]kgo.Opt{
			kgo.ConsumerGroup("g"), kgo.ServerSideBalancer(), kgo.ConsumeTopics("orders", "payments"),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(),
		}, options...)...)
	}
	seen := map[string]int{}
	read := func(members ...*kgo.Client) {
		t.Helper()
		for len(seen) < sent {
			for _, m := range members {
				wait, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
				fetches := m.PollFetches(wait)
				cancel()
				if ctx.Err() != nil {
					t.Fatalf("%d of %d records", len(seen), sent)
				}
				fetches.EachRecord(func(r *kgo.Record) { seen[string(r.Value)]++ })
				if err := m.CommitUncommittedOffsets(ctx); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	produce()
	first := member()
	read(first)
	second := member()
	assigned := func(members, each int) {
		t.Helper()
		waitFor(t, "an even assignment", func() error {
			groups, err := admin.DescribeConsumerGroups(ctx, "g")
			if err != nil || groups["g"].Err != nil {
				return fmt.Errorf("describe: %w, %w", err, groups["g"].Err)
			}
			if len(groups["g"].Members) != members {
				return fmt.Errorf("%d members", len(groups["g"].Members))
			}
			for _, m := range groups["g"].Members {
				count := 0
				for _, partitions := range m.Assignment {
					count += len(partitions)
				}
				if count != each {
					return fmt.Errorf("a member has %d partitions", count)
				}
			}
			return nil
		})
	}
	assigned(2, 6)
	produce()
	read(first, second)
	first.Close()
	assigned(1, 12)
	produce()
	read(second)
	second.Close()
	produce()
	read(member())
	for value, times := range seen {
		if times != 1 {
			t.Errorf("record %s was read %d times", value, times)
		}
	}
}
