package backup_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server"
)

func TestHealthNamesAWayPastALostRecord(t *testing.T) {
	type input struct {
		nodes        int
		config, want string
		follow       func(*cluster)
	}
	const trim = "'stela topic trim logs --partition 0 --before 1'"
	eachInBubble(t, map[string]input{
		"ordinary": {3, "cleanup.policy=delete", trim, func(c *cluster) { c.trim("logs", 1) }},
		"compacted": {1, "cleanup.policy=compact", "-c cleanup.policy=compact,delete -c retention.ms=-1' and " + trim, func(c *cluster) {
			_, err := c.admin().AlterTopicConfigs(c.t.Context(), []kadm.AlterConfig{
				{Name: "cleanup.policy", Value: new("compact,delete")}, {Name: "retention.ms", Value: new("-1")},
			}, "logs")
			c.check(err)
			c.trim("logs", 1)
		}},
		"event store": {1, "eventstore.enable=true", "'stela topic delete logs'", func(c *cluster) {
			_, err := c.admin().DeleteTopic(c.t.Context(), "logs")
			c.check(err)
		}},
	}, func(t *testing.T, in input) {
		disks := []vfs.FS{vfs.NewMem(), vfs.NewMem(), vfs.NewMem()}[:in.nodes]
		c := startAfter(t, func(c *cluster) { c.store.down.Store(true) }, in.nodes, func(config *server.Config) { config.Storage = disks[config.Node-1] })
		c.createTopic("logs", in.config)
		c.createTopic("filler")
		kafka := c.kafka()
		c.check(kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "logs", Key: []byte("k"), Value: []byte("the record that is lost")}).FirstErr())
		for range 3 { // These push the record out of the nodes' memory.
			c.check(kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "filler", Value: make([]byte, 900_000)}).FirstErr())
		}
		time.Sleep(time.Second)
		for _, disk := range disks {
			for name, data := range c.segments(disk) {
				if at := bytes.Index(data, []byte("the record that is lost")); at >= 0 {
					f, err := disk.OpenReadWrite(name, "")
					c.check(err)
					_, err = f.WriteAt(bytes.Repeat([]byte{'#'}, 16), int64(at))
					c.check(err)
					c.check(f.Close())
				}
			}
		}
		if in.nodes > 1 { // The operator must not delete what a node that is down may still have.
			c.Stop(3)
			c.store.down.Store(false)
			time.Sleep(lossLimit)
			if health := c.health(); strings.Contains(health, "topic trim") {
				t.Errorf("without node 3 the health is %s", health)
			}
			c.Start(3)
		}
		c.store.down.Store(false)
		time.Sleep(lossLimit)
		// The nodes take turns at the upload, and none has the problem during a change.
		for deadline := time.Now().Add(lossLimit); !strings.Contains(c.health(), in.want) && time.Now().Before(deadline); {
			time.Sleep(time.Second)
		}
		if c.wantHealth(in.want); strings.Contains(c.health(), `\n`) {
			t.Errorf("the health has several lines: %s", c.health())
		}
		in.follow(c)
		c.append("s", "1")
		time.Sleep(lossLimit)
		if health := c.health(); strings.Contains(health, "back up") {
			t.Errorf("the health is still %.400s", health)
		}
		c.restore(time.Time{}).want("s", "1")
	})
}
