package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A follower that installs a snapshot needs all entries that were live when the snapshot was taken. Fetching
// them can take minutes, during which topics are deleted and retention removes segments. Each node therefore
// holds back the removal of such entries for a limited time and amount of data. It also tracks the index
// below which its log may be incomplete, and followers ask for it before they rely on fetched entries.

// retentionHoldTTL is how long a hold remains after the follower was last heard of.
const retentionHoldTTL = 30 * time.Second

// errEntriesRemoved makes a follower start again with a newer snapshot.
var errEntriesRemoved = errors.New("entries that the snapshot needs were removed")

// retentionHolds are the holds on a group's entries.
type retentionHolds struct {
	mu              sync.Mutex // guards the fields below
	holds           map[int32]retentionHold
	incompleteBelow record.Index // snapshots with a lower index need entries that may have been removed
}

type retentionHold struct {
	index record.Index // index of the snapshot that the follower installs
	until time.Time
}

// hold retains for a node what the snapshot at the given index needs. It returns incompleteBelow; if that is
// higher than index, some entries are missing and nothing is retained.
func (r *retentionHolds) hold(node int32, index record.Index) (incompleteBelow record.Index) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.incompleteBelow <= index {
		r.holds[node] = retentionHold{index, time.Now().Add(retentionHoldTTL)}
	} else {
		delete(r.holds, node)
	}
	return r.incompleteBelow
}

// release removes the hold of a node.
func (r *retentionHolds) release(node int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.holds, node)
}

// setIncompleteBelow records that entries needed by snapshots below index may be missing.
func (r *retentionHolds) setIncompleteBelow(index record.Index) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.incompleteBelow = max(r.incompleteBelow, index)
}

// TryDiscard asks for permission to remove entries that are not live at index before or later, but may be at
// lower indexes. It returns false if a follower still needs them, unless force is set. It must be called
// before the entries are removed.
func (g *Group) TryDiscard(before record.Index, force bool) bool {
	r := &g.retention
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	for node, hold := range r.holds {
		switch {
		case now.After(hold.until), hold.index < r.incompleteBelow: // the hold has expired, or the follower needs a newer snapshot anyway
			delete(r.holds, node)
		case hold.index < before && !force:
			return false
		}
	}
	r.incompleteBelow = max(r.incompleteBelow, before)
	return true
}

// requestRetention asks another node to retain the entries that the snapshot needs. It returns the index
// below which that node's log is incomplete.
func (j *installJob) requestRetention(source int32) (record.Index, error) {
	ctx, cancel := context.WithTimeout(j.ctx, snapshotFetchTimeout)
	defer cancel()
	request := binary.LittleEndian.AppendUint32(nil, uint32(j.group.number))
	b, err := j.group.node.endpoint.Call(ctx, source, kinds.CallRetainEntries, binary.LittleEndian.AppendUint64(request, j.request.index))
	if err == nil && len(b) != 8 {
		err = fmt.Errorf("retain response of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	if err != nil {
		return 0, fmt.Errorf("request node %d to retain entries: %w", source, err)
	}
	return record.Index(binary.LittleEndian.Uint64(b)), nil
}

// handleRetainEntries handles requestRetention. The request contains the shard (u32) and the snapshot's index
// (u64), and the response the index below which the log is incomplete (u64).
func (n *Node) handleRetainEntries(_ context.Context, from transport.Peer, request []byte) ([]byte, error) {
	if len(request) != 12 {
		return nil, fmt.Errorf("retain request of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	g := n.Group(record.Shard(binary.LittleEndian.Uint32(request)))
	if g.currentInstance() == nil {
		return nil, g.Ready()
	}
	incompleteBelow := g.retention.hold(from.Node, record.Index(binary.LittleEndian.Uint64(request[4:])))
	return binary.LittleEndian.AppendUint64(nil, uint64(incompleteBelow)), nil
}
