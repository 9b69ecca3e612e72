package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// The leader's part of a snapshot installation. It repeats its request until the follower has installed the
// snapshot. The follower fetches the data (snapshot_follower.go).
const (
	installPollInterval = 100 * time.Millisecond
	installTimeout      = 5 * time.Second // without a response
	snapshotChunkBytes  = 1 << 20
	// entriesPerLookup is the number of entries that are located at once for a follower.
	entriesPerLookup = 32 << 10
	// awayGrace is how long a leader keeps the entries for a distant voter that is away. Long links often fail
	// for seconds, which should not cost a snapshot and the rebuild of an index.
	awayGrace = time.Minute
)

// installRequest is the leader's request. Encoding:
//
//	0 shard u8   1 incarnation [16] of the follower   17 term u64   25 index u64   33 its term u64
//	41 file bytes u64   49 first retained index u64   57 proceed u8
type installRequest struct {
	shard       record.Shard
	incarnation [16]byte
	term        uint64 // of the leader
	index       uint64 // of the snapshot
	indexTerm   uint64
	fileBytes   uint64
	first       uint64 // index of the first retained entry
	proceed     bool   // the leader's log still reaches back to the snapshot, so it can be installed
}

const installRequestBytes = 58

func (r *installRequest) id() string {
	return (&snapshotMeta{Index: r.index, Term: r.indexTerm}).id()
}

func (r *installRequest) bytes() []byte {
	b := append([]byte{byte(r.shard)}, r.incarnation[:]...)
	for _, v := range []uint64{r.term, r.index, r.indexTerm, r.fileBytes, r.first} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	if r.proceed {
		return append(b, 1)
	}
	return append(b, 0)
}

func parseInstallRequest(b []byte) (*installRequest, error) {
	if len(b) != installRequestBytes || b[57] > 1 {
		return nil, fmt.Errorf("install request of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	r := &installRequest{shard: record.Shard(b[0]), incarnation: [16]byte(b[1:17]), proceed: b[57] == 1}
	for i, v := range []*uint64{&r.term, &r.index, &r.indexTerm, &r.fileBytes, &r.first} {
		*v = binary.LittleEndian.Uint64(b[17+8*i:])
	}
	return r, nil
}

// installState is the follower's response, followed by its term (u64).
type installState uint8

const (
	installWorking installState = iota
	installDone
	installRejected // the leader's term has ended
	installFetched  // all data has been fetched; waiting for proceed
)

// errSnapshotTooOld makes the leader start again with a newer snapshot, because its log no longer reaches
// back to this one.
var errSnapshotTooOld = errors.New("snapshot is too old")

// sendSnapshot brings a follower to a snapshot. Raft calls it through the transport.
func (in *raftInstance) sendSnapshot(to transport.Peer, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, stop <-chan struct{}) error {
	g := in.group
	meta, release := g.snapshots.acquire((&snapshotMeta{Index: request.LastLogIndex, Term: request.LastLogTerm}).id())
	if meta == nil {
		return fmt.Errorf("snapshot at %d: %w", request.LastLogIndex, log.ErrNotFound)
	}
	defer release()
	in.setInstallTarget(to.ServerID(), record.Index(meta.Index)) // kept after a success, since the follower continues from there
	defer func() {
		if !response.Success {
			in.setInstallTarget(to.ServerID(), 0)
		}
	}()
	install := installRequest{
		shard: g.number, incarnation: to.Incarnation, term: request.Term,
		index: meta.Index, indexTerm: meta.Term, fileBytes: uint64(meta.FileBytes), first: uint64(g.log.RetainedFirst()),
	}
	g.logger.Info("installing a snapshot on a follower", "node", to.Node, "index", meta.Index)
	defer func() {
		if response.Success {
			g.retention.release(to.Node)
		}
	}()
	lastResponse := time.Now()
	for {
		if !install.proceed {
			if err := in.retainForSnapshot(to.Node, meta); err != nil {
				return err
			}
		}
		state, term, err := g.callInstallSnapshot(to.Node, &install)
		var failed *transport.RemoteError // the follower failed; Raft will retry with the newest snapshot
		switch {
		case err == nil:
			lastResponse = time.Now()
		case errors.As(err, &failed):
			in.replaceSnapshot(meta)
			return err
		case time.Since(lastResponse) > installTimeout:
			return err
		}
		switch {
		case err != nil || state == installWorking:
		case state == installFetched:
			if first := uint64(g.log.First()); first > meta.Index+1 {
				return fmt.Errorf("install on node %d: %w", to.Node, errSnapshotTooOld)
			}
			if err := in.retainForSnapshot(to.Node, meta); err != nil { // entries may have been removed while it was fetching
				return err
			}
			install.proceed = true
		default:
			response.Term, response.Success = term, state == installDone
			return nil
		}
		if err := in.awaitInstallPoll(request.Term, stop); err != nil {
			return fmt.Errorf("install on node %d: %w", to.Node, err)
		}
	}
}

// retainForSnapshot renews the hold on the entries that the snapshot needs. It returns an error if some have
// been removed.
func (in *raftInstance) retainForSnapshot(node int32, meta *snapshotMeta) error {
	incompleteBelow := in.group.retention.hold(node, record.Index(meta.Index))
	if incompleteBelow <= record.Index(meta.Index) {
		return nil
	}
	in.replaceSnapshot(meta)
	return fmt.Errorf("install the snapshot at %[2]d on node %[1]d: log is only complete for snapshots from %[3]d on: %w", node, meta.Index, incompleteBelow, errSnapshotTooOld)
}

// replaceSnapshot takes a new snapshot if a follower could not install the newest one. The file may be
// damaged, or entries that it needs may have been removed, and the same snapshot would be offered forever.
func (in *raftInstance) replaceSnapshot(meta *snapshotMeta) {
	g := in.group
	if g.snapshots.newest() != meta {
		return
	}
	err := g.snapshots.verify(g.snapshots.path(meta.id()))
	if errors.Is(err, record.ErrCorrupt) {
		g.logger.Error("snapshot is corrupt: taking another", "error", err)
		err = in.await(g.node.ctx, func() raft.Future { return in.raft.Snapshot() })
	} else {
		err = g.Snapshot()
	}
	if err != nil {
		g.logger.Error("cannot replace the snapshot that a follower failed to install", "error", err)
	}
}

// awaitInstallPoll waits for the next request. It returns an error if this node is no longer the leader.
func (in *raftInstance) awaitInstallPoll(term uint64, stop <-chan struct{}) error {
	if !pause(installPollInterval, stop) {
		return transport.ErrClosed
	}
	if in.raft.CurrentTerm() != term || in.raft.State() != raft.Leader {
		return ErrNotLeader
	}
	return nil
}

// setInstallTarget records the index of the snapshot that a follower is installing, or 0 for none.
func (in *raftInstance) setInstallTarget(id raft.ServerID, index record.Index) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.installTargets[id] = index; index == 0 {
		delete(in.installTargets, id)
	}
}

// lowestFollowerIndex returns the first entry that a follower may request from this leader, or 0. A follower
// that is away counts only if it is distant, and only for awayGrace.
func (in *raftInstance) lowestFollowerIndex() record.Index {
	if leading, _ := in.isLeading(); !leading {
		return 0
	}
	lowest := record.Index(0)
	for _, p := range in.group.node.endpoint.Peers() {
		id := p.ServerID()
		if (!p.Connected || in.transport.Match(id) == 0) && in.mayReturnSoon(p.Peer) { // A new leader does not know which entries it has.
			if match := max(1, in.transport.Match(id)); lowest == 0 || match < lowest {
				lowest = match
			}
			continue
		}
		if !p.Connected {
			continue
		}
		in.mu.Lock()
		match := in.installTargets[id]
		in.mu.Unlock()
		if match == 0 && time.Since(in.transport.Progress(id).LastAppend) > retentionHoldTTL && !slices.Contains(in.voters(), p.Peer) {
			continue // A new member that is stuck, as on a full disk, must not fill this node's disk too.
		}
		if match = max(match, in.transport.Match(id)); match != 0 && (lowest == 0 || match < lowest) {
			lowest = match
		}
	}
	return lowest
}

// mayReturnSoon reports whether a distant voter has responded within awayGrace, or this leadership is younger.
func (in *raftInstance) mayReturnSoon(peer transport.Peer) bool {
	in.mu.Lock()
	since := in.leadingSince
	in.mu.Unlock()
	heard := cmp.Or(in.transport.Progress(peer.ServerID()).LastAppend, since)
	return in.group.node.endpoint.IsDistant(peer.Node) && time.Since(heard) < awayGrace && slices.Contains(in.voters(), peer)
}

func (g *Group) callInstallSnapshot(node int32, request *installRequest) (installState, uint64, error) {
	ctx, cancel := context.WithTimeout(g.node.ctx, installTimeout)
	defer cancel()
	b, err := g.node.endpoint.Call(ctx, node, kinds.CallInstallSnapshot, request.bytes())
	if err == nil && len(b) != 9 {
		err = fmt.Errorf("install response of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	if err != nil {
		return 0, 0, err
	}
	return installState(b[0]), binary.LittleEndian.Uint64(b[1:]), nil
}

// handleInstallSnapshot handles kinds.CallInstallSnapshot on the follower.
func (n *Node) handleInstallSnapshot(_ context.Context, from transport.Peer, request []byte) ([]byte, error) {
	r, err := parseInstallRequest(request)
	if err != nil {
		return nil, err
	}
	if r.incarnation != n.config.Incarnation {
		return nil, fmt.Errorf("wrong incarnation of node %d", n.config.Node)
	}
	state, term, err := n.Group(r.shard).installer.handleInstall(from, r)
	if err != nil {
		return nil, err
	}
	return binary.LittleEndian.AppendUint64([]byte{byte(state)}, term), nil
}

// handleFetchSnapshot returns a chunk of a snapshot file. The request contains the shard (u8), and the
// snapshot's index, term and the offset (u64 each).
func (n *Node) handleFetchSnapshot(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	if len(request) != 25 {
		return nil, fmt.Errorf("snapshot chunk request of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	g := n.Group(record.Shard(request[0]))
	if g.currentInstance() == nil {
		return nil, g.Ready()
	}
	meta := &snapshotMeta{Index: binary.LittleEndian.Uint64(request[1:]), Term: binary.LittleEndian.Uint64(request[9:])}
	return g.snapshots.readAt(meta.id(), int64(binary.LittleEndian.Uint64(request[17:])), snapshotChunkBytes)
}

// fetchCursor caches the positions of the entries that a follower is fetching, so that the log is not scanned
// for each batch.
type fetchCursor struct {
	infos   []log.EntryInfo // in ascending order, not empty
	through record.Index    // end of the requested range
}

var errBatchFull = errors.New("batch is full")

// serveEntries returns retained entries for a follower, starting at index from. An empty result means that
// there are none up to through, so this node must have applied all entries up to there. The transport
// releases the entries.
func (g *Group) serveEntries(ctx context.Context, peer transport.Peer, from, through record.Index, bytes int) ([]transport.Entry, error) {
	if has := g.SnapshotIndex(); has < through {
		if in := g.currentInstance(); in == nil || record.Index(in.raft.AppliedIndex()) < through {
			return nil, fmt.Errorf("entries up to %d, this node has not applied that far: %w", through, ErrNotReady)
		}
	}
	select {
	case g.fetchLock <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-g.fetchLock }()
	return g.nextEntries(peer.Node, from, through, bytes)
}

// nextEntries locates and pins a node's next batch. The caller holds fetchLock.
func (g *Group) nextEntries(node int32, from, through record.Index, bytes int) ([]transport.Entry, error) {
	var removed record.Position
	for {
		infos, err := g.locateEntries(node, from, through)
		if err != nil {
			return nil, err
		}
		entries, err := g.pinEntries(infos, through, bytes)
		if err == nil {
			return entries, nil
		}
		if !errors.Is(err, log.ErrNotFound) || infos[0].Position == removed {
			return nil, fmt.Errorf("read entries for node %d: %w", node, err)
		}
		// Its segment has just been removed. The entry may be live all the same, with a copy in another segment.
		removed = infos[0].Position
		delete(g.fetchCursors, node)
	}
}

// pinEntries returns entries up to the given size but at least one. They end before one that was removed; if that is the
// first, the error is log.ErrNotFound.
func (g *Group) pinEntries(infos []log.EntryInfo, through record.Index, bytes int) ([]transport.Entry, error) {
	var entries []transport.Entry
	for _, info := range firstBatch(infos, bytes) {
		if info.Index > through {
			break
		}
		e := transport.Entry{Index: uint64(info.Index), Term: uint64(info.Term), Kind: raft.LogType(info.Kind)}
		var err error
		if info.Bytes > 0 {
			e.Payload, e.Frame, err = g.log.PinWithoutRepair(info)
		}
		if errors.Is(err, log.ErrNotFound) && len(entries) > 0 {
			break
		}
		if err != nil {
			transport.ReleaseAll(entries)
			return nil, err
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// firstBatch returns the entries that fit into the given size, but at least one if there are any.
func firstBatch(infos []log.EntryInfo, bytes int) []log.EntryInfo {
	for i, info := range infos {
		if bytes -= transport.EntryHeaderBytes + int(info.Bytes); bytes < 0 && i > 0 {
			return infos[:i]
		}
	}
	return infos
}

// locateEntries returns the positions of the entries from an index on. The caller holds fetchLock.
func (g *Group) locateEntries(node int32, from, through record.Index) ([]log.EntryInfo, error) {
	if cursor := g.fetchCursors[node]; cursor != nil && cursor.through == through && cursor.infos[0].Index <= from && cursor.infos[len(cursor.infos)-1].Index >= from {
		// The earlier positions stay, because the concurrent fetches of a prefetcher are served in any order.
		at, _ := slices.BinarySearchFunc(cursor.infos, from, func(info log.EntryInfo, i record.Index) int { return cmp.Compare(info.Index, i) })
		return cursor.infos[at:], nil
	}
	cursor := &fetchCursor{through: through}
	err := g.log.Scan(from, through, func(info log.EntryInfo, _ []byte) error {
		if len(cursor.infos) == entriesPerLookup {
			return errBatchFull
		}
		cursor.infos = append(cursor.infos, info)
		return nil
	})
	if err != nil && !errors.Is(err, errBatchFull) {
		return nil, fmt.Errorf("look up entries %d to %d: %w", from, through, err)
	}
	if delete(g.fetchCursors, node); len(cursor.infos) > 0 {
		g.fetchCursors[node] = cursor
	}
	return cursor.infos, nil
}
