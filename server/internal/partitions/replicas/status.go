// Package replicas tells how the replicas of the cluster's shards are: which node leads each, how far the others are
// behind, and which are in sync.
//
// Only its leader knows that of a shard. So a Tracker asks the leaders when a client or a scrape wants to know, at most once
// a second, and nothing runs otherwise. A node that hangs while its connections stay open is out of sync 10 s after the
// first question. Of a shard whose leader does not answer, the nodes that are connected count as in sync.
//
// Concurrency: all functions and methods may be called from any goroutine. A node that does not answer costs 0.3 s at most.
package replicas

import (
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
)

// A Status is what one node knows of the cluster's replication, for operators.
type Status struct {
	Node   int32         // whose view this is
	Shards []ShardStatus // shard 0, the metadata, first
	Peers  []PeerStatus  // the other nodes
}

// A ShardStatus is the state of this node's replica of one shard.
type ShardStatus struct {
	Shard                 record.Shard
	Role                  string // "leader", "follower", "candidate" or "stopped"
	Leader                int32  // node; -1 for none
	Term                  record.Term
	Commit, Applied, Last record.Index
	Changes               uint64           // how often this node became the leader or ceased to be
	Followers             []FollowerStatus // as the leader knows them; empty on other nodes
}

// A FollowerStatus says how far another node's replica is behind.
type FollowerStatus struct {
	Node  int32
	Voter bool
	Match record.Index  // the last entry that is known to be there
	Lag   uint64        // entries
	Delay time.Duration // see replication.Follower

	// When it last acknowledged an append, and last had all committed entries, by this node's clock; zero if unknown.
	LastAppend, LastCaughtUp time.Time
}

// A PeerStatus says whether another node is connected.
type PeerStatus struct {
	Node      int32
	Connected bool
	Problem   string        // why not
	RoundTrip time.Duration // 0 if it was never measured
}

// ReadStatus returns the state of replication as a node knows it now.
func ReadStatus(node int32, replication *replication.Node) Status {
	status := Status{Node: node}
	for _, peer := range replication.Peers() {
		status.Peers = append(status.Peers, PeerStatus{Node: peer.Node, Connected: peer.Connected, Problem: peer.Err, RoundTrip: peer.RoundTrip})
	}
	for id := range replication.Shards() + 1 {
		group := replication.Group(record.Shard(id))
		state := group.Status()
		shard := ShardStatus{
			Shard: record.Shard(id), Role: state.Role.String(), Leader: group.Leader().Node, Term: state.Term,
			Commit: state.Commit, Applied: state.Applied, Last: state.Last, Changes: state.LeadershipChanges,
		}
		for _, f := range state.Followers {
			shard.Followers = append(shard.Followers, FollowerStatus(f))
		}
		status.Shards = append(status.Shards, shard)
	}
	return status
}

// Delays returns the longest delay of each other node in the shards that this node leads, and the number of those shards.
func (s Status) Delays() (delays map[int32]time.Duration, led int) {
	delays = map[int32]time.Duration{}
	for _, shard := range s.Shards {
		if shard.Role == replication.RoleLeader.String() {
			led++
		}
		for _, f := range shard.Followers {
			delays[f.Node] = max(delays[f.Node], f.Delay)
		}
	}
	return delays, led
}
