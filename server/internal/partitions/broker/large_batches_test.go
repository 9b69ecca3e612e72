package broker

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// TestLargeBatchesInARollingUpgrade: nodes with feature level 0 would ignore a larger max.message.bytes and refuse such
// an entry, so it is refused while they run. When all nodes know it, it is accepted at once, also by a cluster that has
// just started.
func TestLargeBatchesInARollingUpgrade(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := true
		c := newTestCluster(t, 3, func(c *testConfig) { c.settings.disableFeatures = old && c.node == 2 })
		ask := func(name string) error {
			topic := meta.CreateTopic{Name: name, Partitions: 1, ReplicationFactor: -1, Configs: []meta.Setting{{
				Name: meta.KeyMaxMessageBytes, Value: new(strconv.Itoa(meta.SmallBatchBytes + 1)),
			}}}
			result, err := c.anyNode().Metadata().CreateTopics(context.Background(), &meta.CreateTopics{Topics: []meta.CreateTopic{topic}})
			if err != nil {
				t.Fatal(err)
			}
			return result.Topics[0].Err
		}
		if err := ask("early"); !errors.Is(err, meta.ErrInvalidConfig) {
			t.Errorf("beside an old node: %v", err)
		}
		c.nodes[2].stop()
		old = false
		c.nodes[2].start()
		c.awaitReady()
		if err := ask("late"); err != nil {
			t.Errorf("after the upgrade: %v", err)
		}
		if got := c.anyNode().View().TopicByName("late").Options.MaxMessageBytes; got != meta.SmallBatchBytes+1 {
			t.Errorf("the topic takes %d bytes", got)
		}
	})
}
