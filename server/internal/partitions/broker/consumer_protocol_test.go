package broker

import (
	"errors"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// consumerBeat sends a heartbeat of the newer group protocol to the group's coordinator.
func (c *testCluster) consumerBeat(r *group.ConsumerHeartbeat) (*group.ConsumerHeartbeatResult, error) {
	if r.Epoch == 0 {
		r.RebalanceTimeout, r.Topics, r.Owned = time.Minute, []string{"t"}, []record.Partition{}
	} else {
		r.RebalanceTimeout = -1
	}
	r.Group = "g"
	return callCoordinator[group.ConsumerHeartbeatResult](c.coordinator("g"), "g", r)
}

// TestConsumerProtocolInARollingUpgrade: a node of the previous release could not apply the records of groups whose partitions the
// coordinator assigns. Members are told to use the older protocol until it has been upgraded, and then change.
func TestConsumerProtocolInARollingUpgrade(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := true
		c := newTestCluster(t, 3, func(c *testConfig) { c.settings.disableFeatures = old && c.node == 2 })
		c.create("t", 4)
		if _, err := c.consumerBeat(&group.ConsumerHeartbeat{MemberID: "m"}); !errors.Is(err, apierr.ErrUnsupported) {
			t.Fatalf("beside an old node: %v", err)
		}
		joined, err := callCoordinator[group.JoinResult](c.coordinator("g"), "g", &group.Join{
			Group: "g", ClientID: "c", ProtocolType: "consumer", SessionTimeout: time.Minute, RebalanceTimeout: time.Minute,
			Protocols: []group.Protocol{{Name: "range", Metadata: []byte{0, 0, 0, 0, 0, 1, 0, 1, 't', 255, 255, 255, 255}}},
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := callCoordinator[group.SyncResult](c.coordinator("g"), "g", &group.Sync{Group: "g", MemberID: joined.MemberID, Generation: joined.Generation}); err != nil {
			t.Fatal(err)
		}
		c.nodes[2].stop()
		old = false
		c.nodes[2].start()
		c.awaitReady()
		c.awaitLevel()
		result, err := c.consumerBeat(&group.ConsumerHeartbeat{MemberID: "m"})
		if err != nil || len(result.Assigned) == 0 {
			t.Fatalf("after the upgrade: %+v, %v", result, err)
		}
		described, err := callCoordinator[group.ConsumerDescription](c.coordinator("g"), "g", &group.ConsumerDescribe{Group: "g"})
		if err != nil || len(described.Members) != 2 || described.Epoch <= joined.Generation {
			t.Errorf("the group after generation %d: %+v, %v", joined.Generation, described, err)
		}
	})
}

// TestConsumersOutliveTheirCoordinator: the next coordinator knows what each member has, and begins no rebalance. So does a node that
// builds its index again.
func TestConsumersOutliveTheirCoordinator(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.awaitLevel()
		c.create("t", 4)
		first, err := c.consumerBeat(&group.ConsumerHeartbeat{MemberID: "a"})
		if err != nil || len(first.Assigned) != 4 {
			t.Fatalf("%+v, %v", first, err)
		}
		second, err := c.consumerBeat(&group.ConsumerHeartbeat{MemberID: "b"})
		if err != nil || len(second.Assigned) != 0 {
			t.Fatalf("%+v, %v", second, err)
		}
		kept, err := c.consumerBeat(&group.ConsumerHeartbeat{MemberID: "a", Epoch: first.Epoch, Owned: first.Assigned})
		if err != nil || len(kept.Assigned) != 2 {
			t.Fatalf("%+v, %v", kept, err)
		}
		check := func(when, member string, epoch int32, owned []record.Partition, assigned int) {
			t.Helper()
			result, err := c.consumerBeat(&group.ConsumerHeartbeat{MemberID: member, Epoch: epoch, Owned: owned})
			if err != nil || result.Epoch != second.Epoch || len(result.Assigned) != assigned {
				t.Fatalf("%s: member %s: %+v, %v", when, member, result, err)
			}
		}
		former := c.coordinator("g")
		former.stop()
		check("after the coordinator has stopped", "a", first.Epoch, kept.Assigned, 0)
		check("after the coordinator has stopped", "b", second.Epoch, nil, 2)
		former.start()
		c.awaitReady()
		c.rebuild()
		check("after a rebuild", "a", second.Epoch, nil, 0)
		check("after a rebuild", "b", second.Epoch, nil, 0)
		<-time.After(50 * time.Second)
		if _, err := c.consumerBeat(&group.ConsumerHeartbeat{MemberID: "a", Epoch: second.Epoch}); !errors.Is(err, group.ErrUnknownMember) {
			t.Errorf("after the session timeout: %v", err)
		}
	})
}

// TestRestartedNodeOffersTheConsumerProtocol: a node that has just started does not know the feature level. Clients would remember for
// as long as they are connected that it does not have the protocol.
func TestRestartedNodeOffersTheConsumerProtocol(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.awaitLevel()
		for _, n := range c.nodes {
			n.stop()
		}
		alone := c.nodes[1]
		alone.start()
		if !alone.MayOffer(meta.ConsumerProtocol) {
			t.Error("not offered by a node that cannot know")
		}
		if _, err := alone.Group(t.Context(), "g", &group.ConsumerHeartbeat{Group: "g", MemberID: "m"}); errors.Is(err, apierr.ErrUnsupported) {
			t.Errorf("a heartbeat: %v", err)
		}
	})
}
