package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
)

// A cut names an entry of each shard such that the shards up to these entries are a state that a power
// failure could have left. Reading each shard's position at about the same time would not do: one shard
// could then have a transaction's commit, or a group's offset, without the records in another.
//
//  1. The node that takes the cut asks all leaders to hold back new proposals. Those that were slow
//     last time have to confirm before the others are asked, so that they do not wait for them.
//  2. When all have confirmed, no shard is proposing. That instant is the time of the cut.
//  3. It lets them resume. Each responds with its last proposal before the pause, once that is committed
//     and a majority has confirmed that it still leads in the same term. The confirmation rules out a
//     successor that was writing during the pause.
//
// A leader resumes by itself after a time limit, and the cut then fails. A cut writes nothing.

// cutTimeout bounds the wait for the leaders' last proposals.
const cutTimeout = 5 * time.Second

// A Cut is the state of all shards at one instant.
type Cut struct {
	Time    time.Time
	Indexes []record.Index // by shard
}

// Cut takes a cut, and returns once this node has applied its entries. Proposals wait for about one
// round trip, and at most for limit plus two. now tells the time of day. The caller may retry after any error.
func (n *Node) Cut(ctx context.Context, limit time.Duration, now func() time.Time) (*Cut, error) {
	ctx, cancel := context.WithTimeout(ctx, cutTimeout)
	defer cancel()
	cut := &Cut{Indexes: make([]record.Index, n.Shards()+1)}
	requests := map[int32][]byte{}
	id := binary.LittleEndian.AppendUint64(nil, rand.Uint64())
	limit += 2 * n.endpoint.LongestRoundTrip() // The leaders are asked in two waves.
	for shard := range cut.Indexes {
		g := n.Group(record.Shard(shard))
		leader := g.Leader().Node
		if leader < 0 || g.IsLeaderSilent() {
			return nil, fmt.Errorf("shard %d has no leader: %w", shard, ErrNotReady)
		}
		if requests[leader] == nil {
			requests[leader] = binary.LittleEndian.AppendUint64(slices.Clone(id), uint64(limit))
		}
		requests[leader] = append(requests[leader], byte(shard))
	}
	pausing, stop := context.WithTimeout(ctx, limit)
	pauseErr := n.pauses.pauseLeaders(pausing, requests)
	stop()
	cut.Time = now()
	responses, err := n.pauses.callLeaders(ctx, kinds.CallResume, requests, func(int32) {})
	if pauseErr != nil {
		return nil, fmt.Errorf("pause the leaders: %w", pauseErr)
	}
	if err != nil {
		return nil, fmt.Errorf("resume the leaders: %w", err)
	}
	for leader, b := range responses {
		shards := requests[leader][pauseHeaderBytes:]
		if len(b) != 8*len(shards) {
			return nil, fmt.Errorf("resume response of %d bytes: %w", len(b), record.ErrCorrupt)
		}
		for i, shard := range shards {
			cut.Indexes[shard] = record.Index(binary.LittleEndian.Uint64(b[8*i:]))
		}
	}
	return cut, n.awaitCut(ctx, cut)
}

// awaitCut waits until this node has applied the entries of a cut.
func (n *Node) awaitCut(ctx context.Context, cut *Cut) error {
	const interval = 20 * time.Millisecond
	for shard, index := range cut.Indexes {
		for g := n.Group(record.Shard(shard)); !g.hasApplied(index); {
			if !pause(interval, ctx.Done()) {
				return fmt.Errorf("this node is behind in shard %d: %w", shard, ctx.Err())
			}
		}
	}
	// Another node can have started a new shard only if the metadata of the cut has it.
	if n.roster.newest().LastShard() >= len(cut.Indexes) {
		return fmt.Errorf("a shard is being added: %w", ErrNotReady)
	}
	return nil
}

func (g *Group) hasApplied(index record.Index) bool {
	in := g.currentInstance()
	return in != nil && in.store.durableCommit(record.Index(in.raft.CommitIndex())) >= index && in.lastUnappliedUpTo(index) == 0
}
