package replication

import (
	"time"

	"github.com/stela-db/stela/log/record"
)

const upkeepInterval = 500 * time.Millisecond

// runUpkeep adopts new registries, changes the members and the leaders of the groups that this node leads, and
// logs lasting problems. One goroutine does all this, so that these changes never overlap. It runs until the
// node is closed.
func (n *Node) runUpkeep() {
	n.balancer.start()
	advice := adviser{discovery: n.discovery, delay: n.Stretch(adviceDelay)}
	leaderless := leaderlessMonitor{groups: n, logger: n.config.Logger}
	timer := time.NewTimer(upkeepInterval)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-n.changed:
		case <-n.ctx.Done():
			return
		}
		err := n.roster.adopt()
		if err == nil {
			err = n.addShards(n.roster.Registry().LastShard())
		}
		if err != nil && n.ctx.Err() == nil {
			n.config.Fatal(err)
			return
		}
		if !n.roster.Listens() { // No node can join, so only a recovery offers a registry.
			continue
		}
		timer.Reset(upkeepInterval)
		advice.check()
		if !n.currentIdentity().isFormed() {
			continue
		}
		if n.Group(record.Metadata).Leader().Node < 0 { // The leader may be a node that this one does not know.
			n.roster.exchangeWithAll()
		}
		n.membership.demoteFailed()
		var led []*raftInstance
		for _, g := range n.allGroups() {
			if in := g.currentInstance(); in != nil && in.leaderTerm.Load() != 0 && !g.handOver(in) {
				n.membership.removeLeaving(in)
				led = append(led, in)
			}
		}
		n.membership.reconcileMembers(led)
		n.balancer.rebalance()
		leaderless.check(n.Shards())
	}
}
