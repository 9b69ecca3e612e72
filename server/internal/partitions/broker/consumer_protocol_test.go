package broker

import (
	"errors"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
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
