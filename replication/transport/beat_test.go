package transport

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// Raft may store a term while it handles a heartbeat. Close must wait for that, and later heartbeats must be
// rejected.
func TestCloseWaitsForHeartbeats(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one, two := newEnd(t, pipes, 1, testCluster, nil), newEnd(t, pipes, 2, testCluster, nil)
		from, to := one.testShard(nil), two.testShard(nil)
		came, stored := make(chan struct{}, 10), make(chan struct{})
		to.SetHeartbeatHandler(func(rpc raft.RPC) {
			came <- struct{}{}
			<-stored
			rpc.Respond(&raft.AppendEntriesResponse{Term: 3, Success: true}, nil)
		})
		id := testPeer(2).ServerID()
		if _, err := from.conn(id, classControl, time.Second); err != nil {
			t.Fatal(err)
		}
		beat := func() { // the response is ignored
			_ = from.AppendEntries(id, "", &raft.AppendEntriesRequest{Term: 3}, new(raft.AppendEntriesResponse))
		}
		go beat() // ends with the response
		<-came
		ended := make(chan struct{})
		go func() { // ends when the heartbeat has been answered
			to.Close()
			close(ended)
		}()
		time.Sleep(time.Second)
		select {
		case <-ended:
			t.Error("the shard ended while raft had a heartbeat")
		default:
		}
		close(stored)
		<-ended
		beat()
		if len(came) > 0 {
			t.Error("a heartbeat came to raft after the end")
		}
	})
}

// If Raft is a candidate or in another term, a heartbeat may change its state and must be handled by its main
// loop.
func TestHeartbeatsInMainLoop(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one, two := newEnd(t, pipes, 1, testCluster, nil), newEnd(t, pipes, 2, testCluster, nil)
		from := one.testShard(nil)
		to := two.Shard(ShardConfig{
			Number: 1, DiskStalled: func() bool { return false },
			Commit:      func(i record.Index) record.Index { return i },
			IsFollowing: func(term uint64) bool { return term == 3 },
		})
		var direct, queued []uint64
		go respondAll(to, func(r *raft.AppendEntriesRequest) *raft.AppendEntriesResponse { // ends when the shard is closed
			queued = append(queued, r.Term)
			return &raft.AppendEntriesResponse{Term: 4, Success: true}
		})
		synctest.Wait() // until it has set its own handler
		to.SetHeartbeatHandler(func(rpc raft.RPC) {
			direct = append(direct, rpc.Command.(*raft.AppendEntriesRequest).Term)
			rpc.Respond(&raft.AppendEntriesResponse{Term: 3, Success: true}, nil)
		})
		id := testPeer(2).ServerID()
		if _, err := from.conn(id, classControl, time.Second); err != nil {
			t.Fatal(err)
		}
		for _, term := range []uint64{3, 2, 4, 3} {
			var response raft.AppendEntriesResponse
			if err := from.AppendEntries(id, "", &raft.AppendEntriesRequest{Term: term}, &response); err != nil || !response.Success {
				t.Errorf("heartbeat of term %d: %v, %+v", term, err, response)
			}
		}
		synctest.Wait()
		if !slices.Equal(direct, []uint64{3, 3}) || !slices.Equal(queued, []uint64{2, 4}) {
			t.Errorf("outside Raft's main loop %v, in it %v", direct, queued)
		}
	})
}

// TestNothingIsSentAfterStop sends vote requests, appends and heartbeats after Stop. They must fail, since
// they may depend on a vote that was not stored.
func TestNothingIsSentAfterStop(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		one, two := newEnd(t, pipes, 1, testCluster, nil), newEnd(t, pipes, 2, testCluster, nil)
		from, to := one.testShard(nil), two.testShard(nil)
		to.SetHeartbeatHandler(func(raft.RPC) { t.Error("a heartbeat came") })
		id := testPeer(2).ServerID()
		for c := range classes {
			if _, err := from.conn(id, c, time.Second); err != nil {
				t.Fatal(err)
			}
		}
		from.Stop()
		for what, err := range map[string]error{
			"vote":      from.RequestVote(id, "", &raft.RequestVoteRequest{Term: 9}, new(raft.RequestVoteResponse)),
			"pre-vote":  from.RequestPreVote(id, "", &raft.RequestPreVoteRequest{Term: 9}, new(raft.RequestPreVoteResponse)),
			"heartbeat": from.AppendEntries(id, "", &raft.AppendEntriesRequest{Term: 9}, new(raft.AppendEntriesResponse)),
			"append":    from.AppendEntries(id, "", request(1, 0), new(raft.AppendEntriesResponse)),
		} {
			if !errors.Is(err, ErrClosed) {
				t.Errorf("%s: %v", what, err)
			}
		}
		synctest.Wait()
		if n := len(to.Consumer()); n > 0 {
			t.Errorf("%d requests came", n)
		}
	})
}
