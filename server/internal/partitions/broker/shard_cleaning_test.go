package broker

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// setConfig changes a config of a topic, or of all brokers if the name is empty.
func (n *testNode) setConfig(topic, name, value string) {
	t := n.cluster.t
	t.Helper()
	resource := meta.Resource{Type: meta.ResourceTopic, Name: topic}
	if topic == "" {
		resource.Type = meta.ResourceBroker
	}
	result, err := n.Metadata().IncrementalAlterConfigs(t.Context(), &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{
		{Resource: resource, Changes: []meta.ConfigChange{{Name: name, Value: &value}}},
	}})
	if err != nil || result.Resources[0].Err != nil {
		t.Fatalf("set %s=%s: %+v, %v", name, value, result, err)
	}
}

// The link between a shard's leader and the controller breaks. The third node keeps both in office,
// so the leader accepts records while it misses the changes that protect them.
func TestLeaderWithStaleMetadata(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, compacts)
		c.create("expiring", 1, "retention.ms", "1000")
		c.create("compacted", 1, compactedTopic...)
		c.create("trimmed", 1)
		c.create("unchanged", 1, "retention.ms", "1000")
		controller, n := c.nodes[c.anyNode().Controller()], c.leader("expiring", 0)
		if n == controller {
			n = c.transferLeadership(n)
		}
		c.pipes.Block(fmt.Sprint("n", n.id), fmt.Sprint("n", controller.id))
		c.pipes.Block(fmt.Sprint("n", controller.id), fmt.Sprint("n", n.id))
		controller.setConfig("expiring", "retention.ms", "-1")
		controller.setConfig("compacted", "cleanup.policy", "delete")
		controller.setConfig("trimmed", "cleanup.policy", "compact")
		protected := []string{"expiring", "compacted", "trimmed"}
		for _, topic := range append(protected, "unchanged") {
			n.mustProduce(n.partition(topic, 0), testBatch{key: []byte("key"), values: []string{"a", "b"}})
		}
		stale := n.partition("trimmed", 0)
		_, err := n.DeleteRecords(t.Context(), stale, -1)
		checkError(t, "DeleteRecords without the controller", err, apierr.ErrTimedOut)
		time.Sleep(10 * time.Second)
		if c.leader("expiring", 0) != n || n.View().Version() == controller.View().Version() {
			t.Fatal("no leader had stale metadata")
		}

		c.pipes.UnblockAll()
		c.eventually("retention resumes", func() error {
			start, end := bounds(t, n.partition("unchanged", 0))
			return errorUnless(start == end)
		})
		_, err = n.DeleteRecords(t.Context(), stale, -1)
		checkError(t, "DeleteRecords with the old policy", err, apierr.ErrPolicyViolation)
		for _, topic := range protected {
			if got := n.read(n.partition(topic, 0), 0); !slices.Equal(got, []string{"0=a", "1=b"}) {
				t.Errorf("topic %s has %q", topic, got)
			}
		}
	})
}

func TestCleanerRate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newTestCluster(t, 1, nil).anyNode()
		if got := n.cleanerRate(); got != math.MaxFloat64 {
			t.Errorf("the default is %g", got)
		}
		for value, want := range map[string]float64{
			"1.0E5": 1e5, " 33554432 ": 32 << 20, "1": minCleanerRate, "0": math.MaxFloat64, "-1": math.MaxFloat64,
			"Infinity": math.Inf(1),
		} {
			if n.setConfig("", meta.KeyCleanerRate, value); n.cleanerRate() != want {
				t.Errorf("%q gives %g, want %g", value, n.cleanerRate(), want)
			}
		}
	})
}
