package server

import (
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

func TestRecoverConversionThatTheMetadataLost(t *testing.T) {
	for _, policy := range []string{"delete", "compact"} {
		bubble.Test(t, func(t *testing.T) {
			c := newBackupScene(t, record.Metadata)
			alter := func(name, value string) {
				result, err := c.leader(0).broker.Metadata().IncrementalAlterConfigs(t.Context(), &meta.IncrementalAlterConfigs{
					Resources: []meta.ChangeConfigs{{
						Resource: meta.Resource{Type: meta.ResourceTopic, Name: "t"}, Changes: []meta.ConfigChange{{Name: name, Value: &value}},
					}},
				})
				c.must(err)
				c.must(result.Resources[0].Err)
				time.Sleep(time.Second)
			}
			alter(meta.KeyCleanupPolicy, policy)
			c.run("lag")
			alter(meta.KeyCleanupPolicy, "delete")
			alter(meta.KeyEventStore, "true")
			c.restore()
			b := c.nodes[3].broker
			if options := b.View().TopicByName("t").Options; !options.EventStore || options.Compact || options.RetentionMs != -1 {
				t.Errorf("with cleanup.policy=%s before, the topic has %+v", policy, options)
			}
			_, err := b.Streams().Append(t.Context(), &eventstore.AppendRequest{
				Topic: "t", Key: []byte("k"), Expected: broker.ExpectNone, Events: []eventstore.Event{{Value: []byte("v")}},
			})
			c.must(err)
		})
	}
}
