package broker

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// Clients join the lists of all nodes. While a shard has no coordinator, that list would lack its groups without saying so.
func TestListsDuringAnElection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		dead := c.coordinator("g")
		c.pipes.Crash(fmt.Sprintf("n%d", dead.id))
		synctest.Wait() // The connections are lost, and nobody is a candidate yet.
		check := func(want error) {
			t.Helper()
			for _, n := range c.nodes {
				if n == dead {
					continue
				}
				if _, err := n.Group(t.Context(), "", &group.List{}); !errors.Is(err, want) {
					t.Errorf("groups of node %d: %v, want %v", n.id, err, want)
				}
				if _, err := n.ListTransactions(); !errors.Is(err, want) {
					t.Errorf("transactions of node %d: %v, want %v", n.id, err, want)
				}
			}
		}
		check(apierr.ErrCoordinatorNotAvailable)
		dead.stop()
		c.coordinator("g")
		synctest.Wait() // The other node has heard from the new one.
		check(nil)
	})
}

// A replica has no Raft instance while it restores a snapshot. That says nothing about the coordinator.
func TestListsOfAStoppedReplica(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		n := c.nodes[c.coordinator("g").id%3+1]
		if err := n.replication.Close(); err != nil {
			t.Fatal(err)
		}
		_, groups := n.Group(t.Context(), "", &group.List{})
		_, transactions := n.ListTransactions()
		if groups != nil || transactions != nil {
			t.Errorf("groups: %v; transactions: %v", groups, transactions)
		}
	})
}
