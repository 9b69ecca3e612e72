package replication

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
)

// A follower frees its outdated records only after it has stored the current ones. If its disk cannot hold both,
// it would wait for space forever, and the leaders would reject all records on its behalf. It rejoins instead.

const (
	blockedCheckInterval = time.Second
	// blockedChecks is how often in a row the log must be blocked. The cleaner may still free a segment meanwhile.
	blockedChecks = 10
)

// caughtUp is a request of kinds.CallHasLeader that also asks for isCaughtUp, and the response that confirms
// both.
var caughtUp = []byte{2}

// StartOverWhenBlocked makes a node whose own log has filled its disk pass ErrRejoin to Config.Fatal, provided
// that all other voters have every committed entry.
func (n *Node) StartOverWhenBlocked() {
	n.spawn(func() {
		for blocked := 0; pause(blockedCheckInterval, n.ctx.Done()); {
			if blocked++; !n.config.Log.IsBlocked() {
				blocked = 0
			}
			if blocked < blockedChecks || !n.logFillsDisk() || !n.isDispensable() {
				continue
			}
			// The node must stop after a failure too, because its next start may find the file.
			n.config.Fatal(n.rejoin([]string{"the disk cannot hold the current records beside this node's outdated ones"}))
			return
		}
	})
}

// logFillsDisk is false if other files take most of the space, so that a rejoin would not help.
func (n *Node) logFillsDisk() bool {
	var own int64
	for _, s := range n.config.Log.Segments() {
		own += s.Bytes
	}
	total, _ := n.config.Log.DiskSize()
	return total > 0 && own > total/2
}

// isDispensable reports whether the other voters are a majority, and all of them have caught up. Of two
// blocked nodes, neither is dispensable.
func (n *Node) isDispensable() bool {
	ctx, cancel := context.WithTimeout(n.ctx, blockedCheckInterval)
	defer cancel()
	voters := n.roster.Voters()
	return len(voters) >= 3 && slices.Contains(voters, n.config.Node) && !slices.ContainsFunc(voters, func(node int32) bool {
		if node == n.config.Node {
			return false
		}
		response, err := n.endpoint.Call(ctx, node, kinds.CallHasLeader, caughtUp)
		return err != nil || !bytes.Equal(response, caughtUp)
	})
}

// isCaughtUp reports whether this node votes in all shards, has what their leaders have committed, and can store more.
func (n *Node) isCaughtUp() bool {
	for _, g := range n.allGroups() {
		in := g.currentInstance()
		if in == nil || g.Ready() != nil || g.installer.running.Load() > 0 {
			return false
		}
		if commit, _ := in.transport.LeaderCommit(); record.Index(in.raft.AppliedIndex()) < commit {
			return false
		}
	}
	return !n.config.Log.IsBlocked()
}
