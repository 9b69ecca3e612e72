package broker

import (
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A node of the previous release could not read a topic with a creator, so no replica has one while it runs.
func TestTopicCreatorsInARollingUpgrade(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		missing := map[int32]uint32{2: meta.NewestLevel - uint32(meta.TopicCreators) + 1}
		c := newTestCluster(t, 3, func(c *testConfig) { c.settings.missingLevels = missing[c.node] })
		create := func(name string) {
			time.Sleep(5 * time.Second)
			topic := plainTopic(name, 1)
			topic.Configs = []meta.Setting{{Name: meta.KeyCopySource, Value: new("s")}}
			result, err := c.nodes[3].Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{topic}, Creator: "User:alice"})
			if err != nil || result.Topics[0].Err != nil {
				t.Fatalf("%+v, %v", result, err)
			}
		}
		restart := func(node int32) {
			c.nodes[node].stop()
			c.nodes[node].start()
			c.awaitReady()
		}
		create("early")
		clear(missing)
		restart(2)
		create("late")
		for node := range int32(3) {
			restart(node + 1)
			for name, want := range map[string]access.Principal{"early": "", "late": "User:alice"} {
				if got := c.nodes[node+1].View().TopicByName(name).Creator; got != want {
					t.Errorf("on node %d, topic %s has the creator %q", node+1, name, got)
				}
			}
		}
	})
}
