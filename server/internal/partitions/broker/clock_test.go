package broker

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

const year = 365 * 24 * time.Hour

// clocks are by how much the nodes' clocks are ahead of the right time.
type clocks [4]atomic.Int64

func (c *clocks) tune(config *testConfig) {
	node := config.node
	config.clock = func() time.Time { return time.Now().Add(time.Duration(c[node].Load())) }
}

// commit commits offset 1 of a topic for a group that has no members.
func (c *testCluster) commit(name, topic string) {
	c.t.Helper()
	n := c.coordinator(name)
	_, err := n.Group(c.t.Context(), name, &group.OffsetCommit{
		Group: name, Generation: -1, Retention: -1, Topics: []group.CommitTopic{{Name: topic, Partitions: []group.CommitPartition{{Offset: 1}}}},
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) committed(name, topic string) record.Offset {
	c.t.Helper()
	response, err := c.coordinator(name).Group(c.t.Context(), name, &group.OffsetFetch{
		Group: name, Topics: []group.FetchTopic{{Name: topic, Partitions: []int32{0}}},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return response.(*group.FetchResult).Topics[0].Partitions[0].Offset
}

// TestOneWrongClock: whichever node's clock is wrong, since whatever time, and whichever node leads, nothing is deleted or
// expires too early, and everything does in time.
func TestOneWrongClock(t *testing.T) {
	for _, wrong := range []time.Duration{year, -year, 10 * time.Minute, -10 * time.Minute} {
		for _, since := range []string{"start", "later"} {
			t.Run(fmt.Sprint(wrong, " since ", since), func(t *testing.T) {
				sample(t, wrong == year && since == "later" || wrong == -10*time.Minute && since == "start")
				bubble.Test(t, func(t *testing.T) { testOneWrongClock(t, wrong, since) })
			})
		}
	}
}

func testOneWrongClock(t *testing.T, wrong time.Duration, since string) {
	var skew clocks
	if since == "start" {
		skew[1].Store(int64(wrong))
	}
	c := newTestCluster(t, 3, func(config *testConfig) {
		skew.tune(config)
		config.settings.RetentionInterval, config.settings.ProducerExpiry = 15*time.Second, 5*time.Minute
		config.settings.BrokerConfigs = map[string]string{meta.KeyOffsetsRetentionMinutes: "5", meta.KeyOffsetsRetentionCheckMs: "15000"}
	})
	c.create("created", 1, "retention.ms", "300000")
	c.create("appended", 1, "retention.ms", "300000", "message.timestamp.type", "LogAppendTime")
	for c.leader("created", 0) != c.nodes[1] {
		c.transferLeadership(c.leader("created", 0))
	}
	produce := func() {
		n := c.leader("created", 0)
		n.mustProduce(n.partition("created", 0), testBatch{values: []string{"x"}, producer: 7, sequence: n.sequence(n.partition("created", 0), 7)})
		r := n.produce(n.partition("appended", 0), testBatch{values: []string{"x"}, producer: 7, sequence: n.sequence(n.partition("appended", 0), 7)})
		if r.Err != nil || time.Since(time.UnixMilli(r.LogAppendTime)).Abs() > time.Second {
			t.Errorf("append: %v, %v from now", r.Err, time.Since(time.UnixMilli(r.LogAppendTime)))
		}
		c.commit("g", "created")
	}
	check := func(when string, retained bool) {
		t.Helper()
		n := c.leader("created", 0)
		for _, topic := range []string{"created", "appended"} {
			p := n.partition(topic, 0)
			if start, _ := bounds(t, p); (start == 0) != retained {
				t.Errorf("%s: %s begins at %d", when, topic, start)
			}
			if state, err := loadProducer(p, 7); err != nil || state.Empty() == retained {
				t.Errorf("%s: the producer of %s: %+v, %v", when, topic, state, err)
			}
		}
		if at := c.committed("g", "created"); (at >= 0) != retained {
			t.Errorf("%s: the committed offset is %d", when, at)
		}
	}
	produce()
	if since == "later" {
		skew[1].Store(int64(wrong))
		time.Sleep(2 * time.Second)
		produce()
	}
	if off := c.nodes[1].ClockOffset(); (off - wrong).Abs() > time.Second {
		t.Errorf("the clock is said to be %v ahead, it is %v", off, wrong)
	}
	time.Sleep(time.Minute)
	check("with the wrong clock leading", true)
	c.transferLeadership(c.nodes[1])
	time.Sleep(time.Minute)
	check("with a right clock leading", true)
	time.Sleep(4 * time.Minute)
	check("when its time has come", false)
}

// TestClockWithoutAMajority: with one node down, two clocks that differ do not tell which one is right. The time that all
// three agreed on before still counts. Nodes that start in this situation delete nothing that is young by one of the
// clocks.
func TestClockWithoutAMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var skew clocks
		c := newTestCluster(t, 3, func(config *testConfig) {
			skew.tune(config)
			config.settings.RetentionInterval = 15 * time.Second
		})
		c.create("t", 1, "retention.ms", "300000")
		c.nodes[3].stop()
		c.awaitReady()
		n := c.leader("t", 0)
		n.mustProduce(n.partition("t", 0), testBatch{values: []string{"x"}})
		skew[n.id].Store(int64(year))
		time.Sleep(2 * time.Minute)
		if start, _ := bounds(t, n.partition("t", 0)); start != 0 {
			t.Error("a record was deleted by the clock of one node of two")
		}
		if off := time.Until(n.clock.Now()).Abs(); off > time.Second {
			t.Errorf("records are dated %v off", off)
		}
		n.stop()
		other := c.other(n)
		other.stop()
		n.start()
		other.start()
		c.awaitReady()
		time.Sleep(2 * time.Minute)
		n = c.leader("t", 0)
		if start, _ := bounds(t, n.partition("t", 0)); start != 0 {
			t.Error("after a restart a record was deleted by the clock of one node of two")
		}
	})
}
