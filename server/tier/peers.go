package tier

import (
	"context"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// stateTimeout keeps a node that hangs from delaying the other nodes' checks.
const stateTimeout = 2 * time.Second

// The handicaps of a node whose cluster has a tiered topic. A node that can only read is still a better
// leader than one that lacks the location.
const (
	noHandicap  replication.Handicap = 0
	cannotWrite replication.Handicap = 1
	cannotRead  replication.Handicap = 2
)

// A nodeState is what a node tells the others about its location.
type nodeState struct {
	handicap replication.Handicap
	vacant   bool // see errVacant
	moved    bool // Its data directory has moved, and it has not settled yet.
}

func (t *Tier) state() nodeState {
	return nodeState{replication.Handicap(t.handicap.Load()), t.vacant.Load(), t.moved.Load()}
}

// exchangeStates tells all nodes this one's handicap, and whether an operator has adopted the location. It
// returns the states of those that respond, including this one.
//
//	request:  node, handicap, adopted
//	response: handicap, vacant, moved
func (t *Tier) exchangeStates(ctx context.Context, adopted bool) map[int32]nodeState {
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	var request rpc.Writer
	request.Int(int64(t.config.Node))
	request.Int(t.handicap.Load())
	request.Bool(adopted)
	var mu sync.Mutex // guards states
	states := map[int32]nodeState{t.config.Node: t.state()}
	var calls sync.WaitGroup
	for _, peer := range t.config.Replication.Peers() {
		if !peer.Connected {
			continue
		}
		calls.Go(func() { // ends with ctx
			r, err := rpc.Call(ctx, t.config.Replication, peer.Node, kinds.CallTierState, request)
			if err != nil {
				return
			}
			state := nodeState{replication.Handicap(r.Int()), r.Bool(), r.Bool()}
			t.config.Replication.SetHandicap(peer.Node, state.handicap)
			mu.Lock()
			defer mu.Unlock()
			states[peer.Node] = state
		})
	}
	calls.Wait()
	return states
}

func (t *Tier) handleState(ctx context.Context, r *rpc.Reader, w *rpc.Writer) (err error) {
	node, handicap, adopted := int32(r.Int()), replication.Handicap(r.Int()), r.Bool()
	if handicap > t.config.Replication.Handicap(node) { // If the store is down for all, no shard should move here.
		t.suspicious.Store(true)
	}
	t.config.Replication.SetHandicap(node, handicap)
	if adopted {
		err = t.settle(ctx, false)
	}
	state := t.state()
	w.Int(int64(state.handicap))
	w.Bool(state.vacant)
	w.Bool(state.moved)
	return err
}
