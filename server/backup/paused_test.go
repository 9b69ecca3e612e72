package backup_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
)

func TestPausedRetentionPausesEveryExpiry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, short := t.Context(), func(config *server.Config) {
			config.BrokerConfigs = map[string]string{
				"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "10000",
				"producer.id.expiration.ms": "60000", "transactional.id.expiration.ms": "60000",
			}
		}
		old := start(t, 1, short)
		old.createTopic("plain")
		old.createTopic("table", "cleanup.policy=compact", "max.compaction.lag.ms=1000", "segment.ms=1000", "delete.retention.ms=1000")
		old.check(old.kafka().ProduceSync(ctx, &kgo.Record{Topic: "plain"}, &kgo.Record{Topic: "table", Key: []byte("deleted")}).FirstErr())
		old.check(old.admin().CommitAllOffsets(ctx, "billing", kadm.Offsets{"plain": {0: {Topic: "plain", At: 1, LeaderEpoch: -1}}}))
		_, _, err := old.kafka(kgo.TransactionalID("payments")).ProducerID(ctx)
		old.check(err)
		time.Sleep(15 * time.Second)
		old.StopAll()

		c := old.restore(time.Time{}, short, old.backUp, shortRetention)
		time.Sleep(lossLimit)
		admin, chain, last := c.admin(), c.chains()[1].Name, int64(0)
		wantAfter := func(minutes int, want bool) {
			for kafka := c.kafka(kgo.DisableIdempotentWrite()); minutes > 0; minutes, last = minutes-1, last+1 {
				c.check(kafka.ProduceSync(ctx, &kgo.Record{Topic: "table", Key: []byte("k"), Value: []byte("v")}).FirstErr())
				time.Sleep(time.Minute)
			}
			groups, err := admin.ListGroups(ctx)
			c.check(err)
			producers, err := admin.DescribeProducers(ctx, kadm.TopicsSet{"plain": {0: {}}})
			c.check(err)
			ids, err := admin.ListTransactions(ctx, nil, nil)
			c.check(err)
			for what, exists := range map[string]bool{
				"group": len(groups) > 0, "producer": len(producers.SortedProducers()) > 0, "transactional id": len(ids) > 0,
				"tombstone": c.read("table", last)[0].Offset == 0, "chain": c.chains()[1].Name == chain,
			} {
				if exists != want {
					t.Errorf("the %s exists: %v, want %v", what, exists, want)
				}
			}
		}
		wantAfter(12, true)
		_, err = admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "log.retention.paused", Value: new("false")}})
		c.check(err)
		wantAfter(10, false)
	})
}
