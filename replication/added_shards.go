package replication

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// firstElectionDelay gives the other founders of an added shard time to start it. It is shorter than
// their election timeout, so the founder that the registry prefers usually becomes the leader.
const firstElectionDelay = 150 * time.Millisecond

// addShards starts the data shards up to the given number that this node does not have yet.
//
// The identity counts a shard before the shard writes to the log, because the cleaner would take the
// entries of a shard that a later start does not open for dead ones. It marks the shard as started
// afterwards, so that the node never founds it a second time after losing its votes.
func (n *Node) addShards(last int) error {
	if !n.currentIdentity().isFormed() || n.Shards() >= last {
		return nil
	}
	select {
	case n.startLock <- struct{}{}:
	case <-n.ctx.Done():
		return nil
	}
	defer func() { <-n.startLock }()
	for n.Shards() < last && n.ctx.Err() == nil {
		counted := *n.currentIdentity()
		counted.AddedShards++
		if err := n.setIdentity(&counted); err != nil {
			return err
		}
		g := n.Group(record.Shard(counted.shards()))
		if err := g.open(n.machines(g.number)); err != nil {
			return fmt.Errorf("open shard %d: %w", g.number, err)
		}
		if err := g.start(n.initialConfiguration(&counted, g.number)); err != nil {
			return fmt.Errorf("start shard %d: %w", g.number, err)
		}
		started := counted
		started.addedStarted = started.AddedShards
		if err := n.setIdentity(&started); err != nil {
			return err
		}
		g.logger.Info("added a shard")
		if founders := n.roster.Registry().Founders(int(g.number)); len(founders) > 0 && transport.Peer(founders[0]) == n.self() {
			n.spawn(g.startFirstElection)
		}
	}
	return nil
}

func (g *Group) startFirstElection() {
	if in := g.currentInstance(); pause(firstElectionDelay, g.node.ctx.Done()) && in != nil && g.Leader().Node < 0 {
		in.startElection()
	}
}

// initialConfiguration returns the Raft configuration with which this node founds a shard. It is empty
// if the node has started the shard before, or is not among its founders.
func (n *Node) initialConfiguration(identity *identityFile, shard record.Shard) (c raft.Configuration) {
	founders := identity.members
	if int(shard) > identity.DataShards {
		founders = nil
		for _, f := range n.roster.Registry().Founders(int(shard)) {
			founders = append(founders, transport.Peer(f))
		}
	}
	if identity.hasStarted(shard) || !slices.Contains(founders, identity.peer()) {
		return c
	}
	for _, f := range founders {
		c.Servers = append(c.Servers, raft.Server{ID: f.ServerID(), Address: raft.ServerAddress(f.ServerID())})
	}
	return c
}

// FirstShards returns the number of data shards with which the cluster was formed. It never changes.
func (n *Node) FirstShards() int { return n.currentIdentity().DataShards }
