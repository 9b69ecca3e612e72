package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	incomingSuffix = ".incoming"
	// checkpointBytes is how many bytes are fetched between checkpoints. Bytes after the last one must be
	// fetched again after an interruption.
	checkpointBytes      = 2 << 20
	snapshotFetchTimeout = 10 * time.Second
)

// snapshotInstaller installs snapshots on a follower whose next entries have been compacted on the leader. A
// snapshot contains no payload, so the retained entries are fetched as well. Raft is not involved, since its
// own installation blocks the main loop during the transfer and fails if the follower's log conflicts with
// the snapshot.
//
//  1. Fetch the snapshot file in chunks and verify it.
//  2. Fetch the retained entries up to the snapshot that are missing, verify them, and backfill the log. Checkpoints
//     record the progress. Before each one, the source confirms that it still has all entries that the snapshot
//     needs (retention_hold.go).
//  3. Wait until the leader confirms that its log still reaches back to the snapshot. Otherwise, the leader offers a
//     newer one, and only the difference is fetched.
//  4. Stop Raft and rename the snapshot file. From here on, the installation is always completed.
//  5. Remove conflicting entries from the log, restore the state machine from the snapshot and the entries, and start
//     a new Raft instance.
//
// Until step 4, Raft keeps running and voting, and the node keeps all entries that it has acknowledged. After
// a crash in step 5, Group.start completes the installation.
type snapshotInstaller struct {
	group   *Group
	running atomic.Int32  // jobs
	lockCh  chan struct{} // used as a mutex; guards the fields below
	job     *installJob
	closed  bool
}

// installJob is the installation of one snapshot offered by one leader.
type installJob struct {
	group        *Group
	leader       int32
	request      installRequest
	ctx          context.Context // ends when the job is replaced or the group is closed
	cancel       context.CancelFunc
	source       int32          // node that entries are fetched from: the leader, or another one if the leader cannot read an entry
	sourcesUsed  map[int32]bool // nodes that sent entries since the last checkpoint
	prefetcher   prefetcher
	fetched      atomic.Bool   // steps 1 and 2 are complete
	installCh    chan struct{} // closed when the leader has confirmed the installation
	closeInstall sync.Once     // guards the closing of installCh
	done         chan struct{}
	err          error // result; set before done is closed
}

// state returns the state of the job. proceed is the leader's confirmation.
func (j *installJob) state(proceed bool) installState {
	switch {
	case !j.fetched.Load():
		return installWorking
	case !proceed:
		return installFetched
	}
	j.closeInstall.Do(func() { close(j.installCh) })
	return installWorking
}

func newSnapshotInstaller(g *Group) *snapshotInstaller {
	return &snapshotInstaller{group: g, lockCh: make(chan struct{}, 1)}
}

func (s *snapshotInstaller) lock()   { s.lockCh <- struct{}{} }
func (s *snapshotInstaller) unlock() { <-s.lockCh }

// handleInstall handles a request of a leader, which repeats it until the snapshot is installed. The first
// request starts the job.
func (s *snapshotInstaller) handleInstall(from transport.Peer, r *installRequest) (installState, uint64, error) {
	s.lock()
	defer s.unlock()
	if s.closed {
		return 0, 0, ErrClosed
	}
	if j := s.job; j != nil && j.leader == from.Node && j.request.index == r.index && j.request.indexTerm == r.indexTerm {
		select {
		case <-j.done:
		default:
			return j.state(r.proceed), 0, nil
		}
		if j.err != nil {
			s.job = nil // the next request starts a new job
			return 0, 0, fmt.Errorf("install snapshot: %w", j.err)
		}
	}
	in := s.group.currentInstance()
	if in == nil {
		return 0, 0, s.group.Ready()
	}
	if term := in.raft.CurrentTerm(); term > r.term {
		return installRejected, term, nil
	}
	if in.store.covers(r.index, r.indexTerm) {
		if !in.store.isDurable(record.Index(r.index)) { // the leader counts the entries as replicated when installation is done
			return installWorking, 0, nil
		}
		return installDone, r.term, nil
	}
	s.cancelJob()
	j := &installJob{group: s.group, leader: from.Node, source: from.Node, request: *r, sourcesUsed: map[int32]bool{}, installCh: make(chan struct{}), done: make(chan struct{})}
	j.ctx, j.cancel = context.WithCancel(s.group.node.ctx)
	if !s.group.node.spawn(func() {
		defer close(j.done)
		defer j.cancel()
		s.running.Add(1)
		defer s.running.Add(-1)
		j.err = j.run()
	}) {
		j.cancel()
		return 0, 0, ErrClosed
	}
	s.job = j // only after its goroutine has started: cancelJob waits for j.done
	return installWorking, 0, nil
}

// cancelJob cancels the current job and waits for it. The caller holds the lock.
func (s *snapshotInstaller) cancelJob() {
	if s.job != nil {
		s.job.cancel()
		<-s.job.done
		s.job = nil
	}
}

func (s *snapshotInstaller) close() {
	s.lock()
	defer s.unlock()
	s.closed = true
	s.cancelJob()
}

// covers reports whether this node does not need the snapshot, because it has a newer one or the snapshot's
// last entry is in its log.
func (s *logStore) covers(index, term uint64) bool {
	if meta := s.snapshots.newest(); meta != nil && meta.Index >= index {
		return true
	}
	_, same := s.matchesSnapshot(index, term)
	return same
}

// isDurable reports whether everything up to index is durable, in the log or in a snapshot.
func (s *logStore) isDurable(index record.Index) bool {
	meta := s.snapshots.newest()
	return meta != nil && record.Index(meta.Index) >= index || s.shard.Durable() >= index
}

func (j *installJob) run() error {
	g := j.group
	in := g.currentInstance()
	if in == nil {
		return g.Ready()
	}
	g.logger.Info("installing a snapshot", "leader", j.leader, "index", j.request.index, "applied", in.fsm.applied.Load())
	file, err := j.fetchFile()
	if err == nil {
		err = j.verifySnapshot(file)
	}
	if err == nil {
		err = j.fetchEntries(in)
	}
	if err == nil {
		err = g.node.recordLogEnd() // the snapshot needs these entries, and the Raft log does not show their loss
	}
	if err == nil {
		err = j.awaitInstallRequest()
	}
	if err == nil {
		err = j.installSnapshot(file)
	}
	if err != nil && j.ctx.Err() == nil {
		g.logger.Warn("snapshot installation failed", "leader", j.leader, "error", err)
	}
	return err
}

// awaitInstallRequest waits for the leader's confirmation. If the leader has failed, the next one starts
// another job.
func (j *installJob) awaitInstallRequest() error {
	j.fetched.Store(true)
	timer := time.NewTimer(snapshotFetchTimeout)
	defer timer.Stop()
	select {
	case <-j.installCh:
		return nil
	case <-timer.C:
		return fmt.Errorf("node %d stopped requesting: %w", j.leader, transport.ErrTimeout)
	case <-j.ctx.Done():
		return j.ctx.Err()
	}
}

// fetchFile fetches the snapshot file and returns its path. It continues an interrupted transfer.
func (j *installJob) fetchFile() (path string, err error) {
	fs, dir := j.group.snapshots.fs, j.group.snapshots.dir
	path = fs.PathJoin(dir, j.request.id()+incomingSuffix)
	names, err := fs.List(dir)
	if err != nil {
		return "", fmt.Errorf("list %s: %w", dir, err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, incomingSuffix) && fs.PathJoin(dir, name) != path {
			if err := fs.Remove(fs.PathJoin(dir, name)); err != nil {
				return "", fmt.Errorf("remove an earlier transfer: %w", err)
			}
		}
	}
	f, err := fs.OpenReadWrite(path, "stela-raft")
	if err != nil {
		return "", fmt.Errorf("open %s: %w", path, err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return "", fmt.Errorf("stat %s: %w", path, err)
	}
	if err := rewriteInPlace(f, info.Size()); err != nil {
		return "", fmt.Errorf("rewrite %s: %w", path, err)
	}
	for at := info.Size(); at < int64(j.request.fileBytes); {
		b, err := j.fetchPart(at)
		if err != nil {
			return "", err
		}
		n := int64(len(b))
		if _, err := f.WriteAt(b, at); err != nil {
			return "", fmt.Errorf("write %s: %w", path, err)
		}
		at += n
	}
	if err := f.Sync(); err != nil {
		err = fmt.Errorf("sync %s: %w", path, err)
		j.group.node.fatal(err)
		return "", err
	}
	return path, nil
}

// rewriteInPlace rewrites the first size bytes of a file with the same content. An earlier process may have
// failed to sync them, after which the kernel considers them clean and a later sync would not write them.
func rewriteInPlace(f interface {
	io.ReaderAt
	io.WriterAt
}, size int64,
) error {
	b := make([]byte, min(size, snapshotChunkBytes))
	for at := int64(0); at < size; {
		n, err := f.ReadAt(b[:min(int64(len(b)), size-at)], at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if n == 0 {
			return io.ErrUnexpectedEOF
		}
		if _, err := f.WriteAt(b[:n], at); err != nil {
			return err
		}
		at += int64(n)
	}
	return nil
}

func (j *installJob) fetchPart(at int64) ([]byte, error) {
	request := []byte{byte(j.request.shard)}
	for _, v := range []uint64{j.request.index, j.request.indexTerm, uint64(at)} {
		request = binary.LittleEndian.AppendUint64(request, v)
	}
	ctx, cancel := context.WithTimeout(j.ctx, snapshotFetchTimeout)
	defer cancel()
	b, err := j.group.node.endpoint.Call(ctx, j.leader, kinds.CallFetchSnapshot, request)
	if err == nil && len(b) == 0 {
		err = fmt.Errorf("snapshot of node %d ends after %d of %d bytes: %w", j.leader, at, j.request.fileBytes, record.ErrCorrupt)
	}
	if err != nil {
		return nil, fmt.Errorf("fetch a snapshot from node %d: %w", j.leader, err)
	}
	return b, nil
}

// fetchEntries fetches the missing entries up to the snapshot.
func (j *installJob) fetchEntries(in *raftInstance) (failed error) {
	have, err := j.localIndex(in)
	if err != nil {
		return err
	}
	first := have + 1
	stored := 0
	j.prefetcher = prefetcher{job: j, depth: 1}
	defer j.prefetcher.discard()
	checkpointDone := make(chan error, 1) // result of the last checkpoint, which runs in parallel with the next transfer
	checkpointDone <- nil
	defer func() { failed = errors.Join(failed, <-checkpointDone) }()
	for have < j.request.index {
		n, last, err := j.fetchEntryBatch(record.Index(have+1), record.Index(j.request.index))
		if err != nil {
			return err
		}
		if n == 0 {
			break
		}
		have = uint64(last)
		// A checkpoint takes a round trip, so waiting for each one would undo the prefetching.
		if stored += n; stored >= checkpointBytes*j.prefetcher.depth || stored >= checkpointBytes && len(checkpointDone) > 0 {
			stored = 0
			if err := <-checkpointDone; err != nil {
				checkpointDone <- nil
				return err
			}
			sources, through := j.resetSources(), have
			go func() { checkpointDone <- j.checkpoint(in, first, through, sources) }() // fetchEntries waits for it
		}
	}
	if err := <-checkpointDone; err != nil {
		checkpointDone <- nil
		return err
	}
	checkpointDone <- nil
	return j.checkpoint(in, first, j.request.index, j.resetSources())
}

// resetSources returns the nodes that sent entries since the last call.
func (j *installJob) resetSources() []int32 {
	sources := slices.Collect(maps.Keys(j.sourcesUsed))
	clear(j.sourcesUsed)
	return sources
}

// localIndex returns the index up to which this node has all retained entries that the snapshot needs: those
// it has applied, and those that an interrupted installation has fetched.
func (j *installJob) localIndex(in *raftInstance) (uint64, error) {
	have := max(in.fsm.applied.Load(), j.request.first-min(j.request.first, 1))
	b, err := in.store.stable.backfillState()
	if err == nil && b.from <= have+1 && b.complete <= j.request.index {
		have = max(have, b.through)
	}
	return have, err
}

// checkpoint waits until the fetched entries are durable, and records the progress.
func (j *installJob) checkpoint(in *raftInstance, first, through uint64, sources []int32) error {
	if first > through {
		return nil
	}
	if err := j.group.log.WaitBackfill(); err != nil {
		return fmt.Errorf("store fetched entries: %w", err)
	}
	end := j.group.node.config.Log.Stats().DurableEnd
	complete, err := j.verifySourcesComplete(sources)
	if err != nil {
		return err
	}
	b, err := in.store.stable.backfillState()
	if err != nil {
		return err
	}
	if b.from != 0 && b.from <= first && b.through+1 >= first && b.complete <= j.request.index {
		first, complete = b.from, max(complete, b.complete)
	}
	return in.store.stable.setBackfillState(backfill{first, through, complete, end})
}

// verifySourcesComplete returns an error if a source may have removed entries that the snapshot needs.
// Otherwise it returns the lowest snapshot index for which all sources are complete.
func (j *installJob) verifySourcesComplete(sources []int32) (uint64, error) {
	complete := uint64(0)
	for _, source := range sources {
		incompleteBelow, err := j.requestRetention(source)
		if err != nil {
			return 0, err
		}
		if uint64(incompleteBelow) > j.request.index {
			return 0, fmt.Errorf("snapshot at %d, node %d is complete from %d on: %w", j.request.index, source, incompleteBelow, errEntriesRemoved)
		}
		complete = max(complete, uint64(incompleteBelow))
	}
	return complete, nil
}

// fetchFromAny fetches a batch of entries. If the leader cannot read an entry, any other node that has
// applied the entries up to the snapshot can provide it, since all of them are committed.
func (j *installJob) fetchFromAny(from, through record.Index) (*transport.Fetched, error) {
	if fetched := j.prefetcher.take(from); fetched != nil {
		j.sourcesUsed[j.leader] = true
		return fetched, nil
	}
	sources := append([]int32{j.source, j.leader}, j.group.node.roster.otherNodes()...)
	var first error
	for i, source := range sources {
		if slices.Contains(sources[:i], source) {
			continue
		}
		ctx, cancel := context.WithTimeout(j.ctx, snapshotFetchTimeout)
		fetched, err := j.group.node.endpoint.Fetch(ctx, source, j.group.number, from, through)
		cancel()
		if err == nil {
			j.source, j.sourcesUsed[source] = source, true
			return fetched, nil
		}
		if first == nil {
			first = fmt.Errorf("fetch entries %d to %d from node %d: %w", from, through, source, err)
		}
		if _, refused := errors.AsType[*transport.RemoteError](err); !refused && source == j.leader {
			break // the leader is unreachable, which other nodes do not help with
		}
	}
	return nil, first
}

// fetchEntryBatch fetches and backfills a batch of entries. It returns their size and last index. The size is
// 0 if there are no more retained entries.
func (j *installJob) fetchEntryBatch(from, through record.Index) (int, record.Index, error) {
	fetched, err := j.fetchFromAny(from, through)
	if err != nil {
		return 0, 0, err
	}
	defer fetched.Release()
	if len(fetched.Entries) == 0 {
		return 0, 0, nil
	}
	entries := make([]log.Entry, len(fetched.Entries))
	bytes := 0
	for i := range fetched.Entries {
		e := &fetched.Entries[i]
		if index := record.Index(e.Index); index < from || index > through {
			return 0, 0, fmt.Errorf("node %d sent entry %d, wanted %d to %d: %w", j.source, index, from, through, record.ErrCorrupt)
		}
		from = record.Index(e.Index) + 1
		entries[i] = log.Entry{Index: record.Index(e.Index), Term: record.Term(e.Term), Kind: uint8(e.Kind), Payload: e.Payload, Frame: e.Frame}
		bytes += transport.EntryHeaderBytes + len(e.Payload)
	}
	if err := j.group.log.Backfill(entries); err != nil {
		return 0, 0, fmt.Errorf("store fetched entries: %w", err)
	}
	return bytes, from - 1, nil
}

// errCorruptTransfer reports that a snapshot was damaged during the transfer. Nothing has been changed.
var errCorruptTransfer = errors.New("snapshot was damaged during the transfer")

// verifySnapshot verifies the fetched file while Raft is still running, and removes it if it is damaged.
func (j *installJob) verifySnapshot(path string) error {
	s := j.group.snapshots
	err := s.verify(path)
	if errors.Is(err, record.ErrCorrupt) {
		err = errors.Join(fmt.Errorf("%w: %w", errCorruptTransfer, err), s.fs.Remove(path))
	}
	return err
}

// installSnapshot replaces the Raft instance by one that starts from the snapshot.
func (j *installJob) installSnapshot(path string) error {
	g := j.group
	g.lock()
	defer g.unlock()
	in := g.currentInstance()
	if in == nil || j.ctx.Err() != nil {
		return ErrClosed
	}
	g.instance.Store(nil)
	in.close()
	err := j.switchToSnapshot(in, path)
	if err == nil {
		err = g.startInstance(raft.Configuration{})
	}
	if err != nil && !g.node.repairsCanceled.Load() { // A shutdown interrupts the restore, and the next start repeats it.
		g.node.fatal(err)
	}
	return err
}

// switchToSnapshot installs the snapshot in the data directory and restores the state machine. Raft must not
// be running.
func (j *installJob) switchToSnapshot(in *raftInstance, path string) error {
	g := j.group
	if in.store.covers(j.request.index, j.request.indexTerm) { // Raft has caught up by itself
		return nil
	}
	applied := record.Index(in.fsm.applied.Load())
	if err := in.store.stable.setInstallState(j.request.index, j.request.indexTerm, applied); err != nil {
		return fmt.Errorf("record the installation of a snapshot: %w", err)
	}
	meta, err := g.snapshots.addReceived(path)
	if err != nil {
		return err
	}
	if err := in.store.reconcileWithSnapshot(meta, applied); err != nil {
		return err
	}
	g.retention.setIncompleteBelow(record.Index(meta.Index)) // entries removed on the other nodes are missing here too
	g.logger.Info("installed a snapshot", "index", meta.Index)
	return g.restore()
}
