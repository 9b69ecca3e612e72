package replication

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// recoveringName is a file that exists while Recover is running or after it was interrupted.
const recoveringName = "recovering"

// Truncater is a StateMachine that can discard state about entries that the log has lost.
type Truncater interface {
	// TruncateLost removes all state that is not supported by the retained entries. Restore is called
	// afterwards with a snapshot of the result.
	TruncateLost(entries func(visit func(Committed) error) error) error
}

// Recovery is the result of Recover.
type Recovery struct {
	Lost    []string // missing parts of the data directory, as in LostError
	Cluster bool     // the node belonged to a cluster; data that existed only on other nodes is lost, and they must start with empty data directories
	Entries uint64   // entries that this node had not applied and that now count as committed
}

// Recover continues with the data in this directory and accepts the loss of everything else. It applies all
// entries in the log and makes this node the only member of the cluster. If there were other members, the
// cluster gets a new ID, so that nodes with the old one cannot join. Recover is called instead of Start, and
// only Close may be called afterwards. If it is interrupted, it must be repeated; until then, Start fails.
func (n *Node) Recover(machines func(record.Shard) StateMachine) (*Recovery, error) {
	fs, dir := n.config.FS, n.config.Dir
	identity := *n.currentIdentity()
	if !identity.isFormed() {
		return nil, fmt.Errorf("data directory %s belongs to a node that has not joined a cluster: nothing to recover", dir)
	}
	marker := fs.PathJoin(dir, recoveringName)
	if err := writeFile(fs, marker, nil); err != nil {
		return nil, err
	}
	shards := record.Shard(identity.DataShards + 1)
	for number := range shards {
		if err := n.Group(number).open(machines(number)); err != nil {
			return nil, fmt.Errorf("open shard %d: %w", number, err)
		}
	}
	recordedEnd, err := n.readLogEnd()
	if err != nil {
		return nil, err
	}
	result := &Recovery{Cluster: !isSingleNode(&identity)}
	if result.Lost, err = n.findLosses(recordedEnd); err != nil {
		return nil, err
	}
	for number := range shards {
		entries, err := n.Group(number).recoverEntries()
		if err != nil {
			return nil, fmt.Errorf("recover shard %d: %w", number, err)
		}
		result.Entries += entries
	}
	if result.Cluster {
		if identity.Cluster, err = newClusterID(); err != nil {
			return nil, err
		}
		identity.members = nil
	}
	identity.started = true
	if err := n.setIdentity(&identity); err != nil {
		return nil, err
	}
	if err := n.writeLogEnd(n.config.Log.Stats().DurableEnd); err != nil { // lower than before, if data was lost
		return nil, err
	}
	if err := fs.Remove(marker); err != nil {
		return nil, fmt.Errorf("remove %s: %w", marker, err)
	}
	if err := fsync.Dir(fs, dir); err != nil {
		return nil, err
	}
	return result, nil
}

// isSingleNode reports whether the cluster was formed by this node alone.
func isSingleNode(identity *identityFile) bool {
	return len(identity.members) == 1 && slices.Contains(identity.members, identity.peer())
}

// checkRecovered returns an error if Recover was interrupted.
func checkRecovered(fs log.FS, dir string) error {
	_, err := fs.Stat(fs.PathJoin(dir, recoveringName))
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check for an interrupted recovery: %w", err)
	}
	return fmt.Errorf("data directory %s: %w", dir, ErrRecovering)
}

// ErrRecovering is returned for a data directory in which Recover was interrupted.
var ErrRecovering = errors.New("a recovery was interrupted and must be run again")

// recoverEntries applies all entries in the log and takes a snapshot whose only member is this node. It
// returns the number of entries that had not been applied.
func (g *Group) recoverEntries() (uint64, error) {
	g.lock()
	defer g.unlock()
	if err := g.markStarted(); err != nil {
		return 0, err
	}
	if err := errors.Join(g.restoreTermFromLog(), g.resumeInstall()); err != nil {
		return 0, err
	}
	if err := g.restore(); err != nil {
		return 0, err
	}
	before := g.machine.Applied()
	if last := g.log.Last(); last > before && g.log.First() <= before+1 {
		if err := g.apply(last); err != nil {
			return 0, err
		}
	}
	entries := uint64(g.machine.Applied() - before)
	if trimmer, ok := g.machine.(Truncater); ok {
		if err := trimmer.TruncateLost(g.retainedEntries(g.machine.Applied())); err != nil {
			return 0, err
		}
	}
	meta, err := g.snapshotAsSingleMember()
	if err != nil {
		return 0, err
	}
	_, state, err := g.snapshots.openRepairing(g.snapshots.path(meta.id()))
	if err != nil {
		return 0, err
	}
	err = g.machine.Restore(state, record.Index(meta.Index), g.retainedEntries(record.Index(meta.Index)))
	return entries, errors.Join(err, state.Close())
}

// snapshotAsSingleMember takes a snapshot with this node as the only member, and makes the log consistent
// with it. Its index is higher than that of all existing state, so that older state is not mistaken for the
// recovered one.
func (g *Group) snapshotAsSingleMember() (*snapshotMeta, error) {
	at := max(g.machine.Applied(), g.log.Last(), g.SnapshotIndex()) + 1
	term, err := g.stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil {
		return nil, err
	}
	if meta := g.snapshots.newest(); meta != nil {
		term = max(term, meta.Term)
	}
	self := g.node.self().ServerID()
	configuration := raft.Configuration{Servers: []raft.Server{{ID: self, Address: raft.ServerAddress(self)}}}
	write, release, err := g.machine.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("snapshot of the state machine: %w", err)
	}
	defer release()
	writer, err := g.snapshots.Create(1, uint64(at), max(term, 1), configuration, uint64(at), nil)
	if err != nil {
		return nil, err
	}
	if err := write(writer); err != nil {
		return nil, errors.Join(err, writer.Cancel())
	}
	if err := writer.Close(); err != nil {
		return nil, err
	}
	if err := g.lowerAppendedEnd(); err != nil {
		return nil, fmt.Errorf("record the end of the log: %w", err)
	}
	if err := g.stable.Set([]byte(keyAcknowledged), nil); err != nil {
		return nil, fmt.Errorf("clear the acknowledged entry: %w", err)
	}
	g.log.SetApplied(at)
	meta := g.snapshots.newest()
	s := &logStore{shard: g.log, snapshots: g.snapshots}
	return meta, s.reconcileWithSnapshot(meta, at)
}

// lowerAppendedEnd keeps later starts from reporting the accepted loss again.
func (g *Group) lowerAppendedEnd() error {
	stable := newStableStore(g.stable, newFatalState(g.node.fatal))
	recorded, err := stable.appendedEnd()
	if end := g.node.config.Log.Stats().DurableEnd; err == nil && end < recorded {
		err = stable.setAppended(end)
	}
	return err
}
