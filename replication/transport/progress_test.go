package transport

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// TestProgress: a follower that acknowledges snapshots and appends has caught up only once it has all committed entries.
func TestProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one, two := newEnd(t, pipes, 1, testCluster, nil), newEnd(t, pipes, 2, testCluster, nil)
		from, to := one.testShard(func(record.Index) []byte { return command("x", 3) }), two.testShard(nil)
		go respondAll(to, func(*raft.AppendEntriesRequest) *raft.AppendEntriesResponse { // ends when the shard is closed
			return &raft.AppendEntriesResponse{Term: 3, Success: true}
		})
		id := testPeer(2).ServerID()
		from.config.Install = func(_ Peer, _ *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, _ <-chan struct{}) error {
			response.Success = true
			return nil
		}
		if err := from.InstallSnapshot(id, "", &raft.InstallSnapshotRequest{LastLogIndex: 1}, new(raft.InstallSnapshotResponse), nil); err != nil {
			t.Fatal(err)
		}
		if p := from.Progress(id); p.Match != 1 || !p.LastCaughtUp.IsZero() {
			t.Errorf("after a snapshot: %+v", p)
		}
		for i, caughtUp := range []bool{false, true} {
			r := request(1+5*i, 5)
			r.LeaderCommitIndex = 10
			if err := from.AppendEntries(id, "", r, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
			if p := from.Progress(id); p.LastAppend.IsZero() || p.LastCaughtUp.IsZero() == caughtUp {
				t.Errorf("after append %d: %+v", i+1, p)
			}
		}
		if from.ResetMatches(); from.Progress(id) != (Progress{}) {
			t.Errorf("in a new leadership: %+v", from.Progress(id))
		}
	})
}
