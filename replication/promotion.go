package replication

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A new member gets no vote in any shard until it has caught up in all of them and has room on its
// disk. The shards have different leaders, so each leader asks the member itself.

const (
	// caughtUpWait is how long a member may need for the entries that were committed when it was asked.
	// A count of entries alone says little, because one entry can have many megabytes.
	caughtUpWait         = time.Second
	caughtUpPollInterval = 10 * time.Millisecond
)

// isPromotable reports whether a peer lacks a vote in a shard that this node leads, and may get it now.
func (m *Membership) isPromotable(peer transport.Peer) bool {
	lacksVote := false
	for _, g := range m.groups.allGroups() {
		if in := g.currentInstance(); in != nil && in.leaderTerm.Load() != 0 && !slices.Contains(in.voters(), peer) {
			if !g.isNearlyCaughtUp(in, peer) {
				return false
			}
			lacksVote = true
		}
	}
	return lacksVote && m.isNextToJoin(peer.Node) && m.confirmsCaughtUp(peer)
}

// isNextToJoin lets joins complete one at a time, so that the nodes of abandoned joins are never a
// majority. If two leaders have begun with different nodes, the lower number goes first.
func (m *Membership) isNextToJoin(node int32) bool {
	known := m.roster.Registry()
	first := slices.IndexFunc(known.Nodes, func(other members.Node) bool { return other.State == members.Joining && m.hasAnyVote(other.Node) })
	return first < 0 || known.Nodes[first].Node == node || known.State(node) != members.Joining
}

func (m *Membership) hasAnyVote(node int32) bool {
	return slices.ContainsFunc(m.groups.allGroups(), func(g *Group) bool { return g.HasVote(node) })
}

// confirmsCaughtUp asks a peer whether it has caught up everywhere.
func (m *Membership) confirmsCaughtUp(peer transport.Peer) bool {
	ctx, cancel := context.WithTimeout(m.ctx, caughtUpWait)
	defer cancel()
	_, err := m.endpoint.CallControl(ctx, peer, kinds.CallCaughtUp, []byte{byte(m.identity().shards())})
	return err == nil
}

// handleCaughtUp responds with an error unless this node could vote in every shard. The request is the
// number of data shards (u8), of which this node may not know all yet.
func (m *Membership) handleCaughtUp(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	if len(request) != 1 {
		return nil, fmt.Errorf("count of shards of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	if m.identity().shards() < int(request[0]) {
		return nil, ErrNotReady
	}
	for number := range record.Shard(m.identity().shards() + 1) {
		if !m.groups.Group(number).awaitCaughtUp(ctx) {
			return nil, fmt.Errorf("shard %d: %w", number, ErrNotReady)
		}
	}
	return nil, m.checkSpace()
}

// awaitCaughtUp reports whether this node has the entries that it knows to be committed. It waits only
// if few are missing.
func (g *Group) awaitCaughtUp(ctx context.Context) bool {
	in := g.currentInstance()
	if in == nil || g.Leader().Node < 0 {
		return false
	}
	commit, known := in.transport.LeaderCommit()
	if !known { // A leader has no commit index from another node.
		return in.isVoter()
	}
	for {
		last := record.Index(in.raft.LastIndex())
		if last >= commit {
			return last > 0
		}
		if last+maxVoterLag < commit || !pause(caughtUpPollInterval, ctx.Done()) {
			return false
		}
	}
}

// promote gives a member its vote.
func (g *Group) promote(in *raftInstance, peer transport.Peer) {
	if err := g.recordSoleTerm(in); err != nil {
		g.node.fatal(err)
		return
	}
	g.changeMembership(in, "give a node its vote", peer, func() raft.IndexFuture {
		return in.raft.AddVoter(peer.ServerID(), raft.ServerAddress(peer.ServerID()), 0, membershipTimeout)
	})
}

// voters returns the voters of the newest configuration, which may not be committed.
func (in *raftInstance) voters() (voters []transport.Peer) {
	for _, server := range in.servers() {
		if peer, err := transport.ParseServerID(server.ID); err == nil && server.Suffrage == raft.Voter {
			voters = append(voters, peer)
		}
	}
	return voters
}

// DependsOn reports whether the cluster relies on a peer's copy of the data. That is not so while the
// peer joins, leaves or fills a new disk.
func (m *Membership) DependsOn(p PeerStatus) bool {
	in := m.groups.Group(record.Metadata).currentInstance()
	return m.roster.Registry().State(p.Node).Votes() && (in == nil || slices.Contains(in.voters(), transport.Peer{Node: p.Node, Incarnation: p.Incarnation}))
}
