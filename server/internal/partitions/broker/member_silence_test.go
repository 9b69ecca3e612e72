package broker

import (
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// TestSilenceOfAllIsNotPassedOn: when no member is heard, the coordinator may be to blame. The next one gives them a whole session.
func TestSilenceOfAllIsNotPassedOn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 4)
		joined, err := c.consumerBeat(&group.ConsumerHeartbeat{MemberID: "m"})
		if err != nil {
			t.Fatal(err)
		}
		ticker := time.NewTicker(40 * time.Second)
		defer ticker.Stop()
		<-ticker.C
		c.transferLeadership(c.coordinator("g"))
		<-ticker.C
		if _, err := c.consumerBeat(&group.ConsumerHeartbeat{MemberID: "m", Epoch: joined.Epoch}); err != nil {
			t.Error(err)
		}
	})
}

// TestSilenceOutlivesCoordinators: the coordinator changes every 20 s, and a session lasts 45 s. A member that is gone is removed all the
// same. One that pauses for less than a session stays.
func TestSilenceOutlivesCoordinators(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 4)
		epochs := map[string]int32{}
		beat := func(member string) error {
			result, err := c.consumerBeat(&group.ConsumerHeartbeat{MemberID: member, Epoch: epochs[member]})
			if err == nil {
				epochs[member] = result.Epoch
			}
			return err
		}
		for _, member := range []string{"gone", "pausing", "steady"} {
			c.eventually("join", func() error { return beat(member) })
		}
		ticker := time.NewTicker(5 * time.Second)
		defer ticker.Stop()
		for seconds := 5; seconds <= 200; seconds += 5 {
			if <-ticker.C; seconds%20 == 0 {
				c.transferLeadership(c.coordinator("g"))
			}
			c.eventually("steady", func() error { return beat("steady") })
			if seconds%40 == 0 {
				c.eventually("pausing", func() error { return beat("pausing") })
			}
		}
		described, err := callCoordinator[group.ConsumerDescription](c.coordinator("g"), "g", &group.ConsumerDescribe{Group: "g"})
		if err != nil || len(described.Members) != 2 {
			t.Errorf("%+v, want 2 members: %v", described, err)
		}
	})
}
