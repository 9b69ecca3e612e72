package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	// commitWatchTime is how long a leader announces commits after a follower has asked for that.
	commitWatchTime = 10 * time.Second
	// commitWatchRenewal is the shortest interval between two such requests to one leader.
	commitWatchRenewal = time.Second
)

type commitWatch struct {
	term uint64
	sent time.Time
}

// WatchCommits makes a follower learn of commits at once for the next few seconds. Otherwise it
// learns of a commit with the next entry, or after CommitTimeout. A reader calls it before each wait
// for new entries. It does not block, and does nothing on the leader.
func (g *Group) WatchCommits() {
	in := g.currentInstance()
	if in == nil || in.raft.State() != raft.Follower {
		return
	}
	last, term := in.commitWatch.Load(), in.raft.CurrentTerm()
	if last != nil && last.term == term && time.Since(last.sent) < commitWatchRenewal {
		return
	}
	_, id := in.raft.LeaderWithID()
	leader, err := transport.ParseServerID(id)
	if err != nil || !in.commitWatch.CompareAndSwap(last, &commitWatch{term, time.Now()}) {
		return
	}
	g.node.spawn(func() { // ends with the response or the timeout
		ctx, cancel := context.WithTimeout(g.node.ctx, commitWatchRenewal)
		defer cancel()
		// After an error, commits merely arrive later.
		_, _ = g.node.endpoint.CallControl(ctx, leader, kinds.CallWatchCommits, binary.LittleEndian.AppendUint32(nil, uint32(g.number)))
	})
}

// handleWatchCommits serves WatchCommits. The request is the shard as u32, and the response is empty.
func (n *Node) handleWatchCommits(_ context.Context, from transport.Peer, request []byte) ([]byte, error) {
	if len(request) != 4 {
		return nil, fmt.Errorf("request of %d bytes to watch commits: %w", len(request), record.ErrCorrupt)
	}
	if in := n.instanceOf(binary.LittleEndian.Uint32(request)); in != nil {
		in.transport.AnnounceCommits(from.ServerID(), time.Now().Add(commitWatchTime))
	}
	return nil, nil
}

// onApplied tells an entry's proposer, and the followers that watch, that the entry is applied.
func (in *raftInstance) onApplied(l *raft.Log, err error) {
	in.proposals.onApplied(l, err)
	if l.Term == in.leaderTerm.Load() {
		in.transport.Committed(l.Index, l.Term)
	}
}
