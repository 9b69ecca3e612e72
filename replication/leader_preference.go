package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A leader that cannot read an entry hands its shard over. unreadablePause is how long it then rejects shards.
const unreadablePause = time.Minute

var errUnfit = errors.New("this node should not lead now")

// A leaderPreference keeps the leaders on some of the nodes. It never blocks an election: any node may win
// one, and then hands its shard over as soon as a preferred node says that it is fit.
type leaderPreference struct {
	node     *Node
	nodes    atomic.Pointer[[]int32] // nil or empty without a preference
	retiring atomic.Bool             // This node has handed its shards over, because it is about to stop.
}

// PreferLeaders names the nodes that lead all shards while one of them is fit. Without any, all nodes are equal.
func (n *Node) PreferLeaders(nodes []int32) { n.preference.nodes.Store(&nodes) }

// PreferredLeaders returns those of Nodes that PreferLeaders has named, or all if it has named none of them.
func (n *Node) PreferredLeaders() []int32 {
	all, named := n.roster.Nodes(), n.preference.nodes.Load()
	if named == nil || len(*named) == 0 {
		return all
	}
	if preferred := slices.DeleteFunc(slices.Clone(all), func(node int32) bool { return !slices.Contains(*named, node) }); len(preferred) > 0 {
		return preferred
	}
	return all
}

// IsUnpreferred reports whether other nodes are preferred to a node as leaders.
func (n *Node) IsUnpreferred(node int32) bool {
	preferred := n.PreferredLeaders()
	return len(preferred) < len(n.roster.Nodes()) && !slices.Contains(preferred, node)
}

func (p *leaderPreference) reluctance(node int32) int {
	if p.node.IsUnpreferred(node) {
		return reluctanceUnpreferred
	}
	return 0
}

// allowsTransfer asks a preferred node before a shard returns to it. The shard would otherwise bounce between
// this node and one that is stopping, or that has not seen the newest preference.
func (p *leaderPreference) allowsTransfer(to transport.Peer) bool {
	n := p.node
	if !n.IsUnpreferred(n.config.Node) || n.IsUnpreferred(to.Node) {
		return true
	}
	ctx, cancel := context.WithTimeout(n.ctx, caughtUpWait)
	defer cancel()
	_, err := n.endpoint.CallControl(ctx, to, kinds.CallFitToLead, nil)
	return err == nil
}

// handleFitToLead responds with an error unless this node could serve every shard at once.
func (p *leaderPreference) handleFitToLead(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
	n := p.node
	if p.retiring.Load() || n.IsUnpreferred(n.config.Node) {
		return nil, errUnfit
	}
	for number := range record.Shard(n.Shards() + 1) {
		g := n.Group(number)
		in := g.currentInstance()
		if in == nil || !in.isVoter() || in.store.isStalled() || time.Since(time.Unix(0, in.store.lastReport.Load())) < unreadablePause {
			return nil, fmt.Errorf("shard %d: %w", number, errUnfit)
		}
		// A new leader takes no writes until it has applied all entries.
		for commit, _ := in.transport.LeaderCommit(); !g.hasApplied(commit); {
			if !pause(caughtUpPollInterval, ctx.Done()) {
				return nil, fmt.Errorf("shard %d: %w", number, errUnfit)
			}
		}
	}
	return nil, n.config.Log.CheckSpace()
}
