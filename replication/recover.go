package replication

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// recoveringName is a file that exists while Recover is running or after it was interrupted. It has
// one byte once Recover has found that the node had peers, since Recover replaces the evidence.
const recoveringName = "recovering"

// A RepairFunc makes the state machines' stored state agree with the retained entries and with each
// other. Recover calls it when all entries are applied. Afterwards, it restores each state machine
// from a snapshot of the result.
type RepairFunc func(found *Recovery, entries func(record.Shard) func(visit func(Committed) error) error) error

// Recovery is the result of Recover.
type Recovery struct {
	Lost    []string // missing parts of the data directory, as in LostError
	Cluster bool     // the node belonged to a cluster; data that existed only on other nodes is lost, and they must start with empty data directories
	Entries uint64   // entries that this node had not applied and that now count as committed

	// DiscardedEnds has the offset at which each partition ends in the entries that follow a damaged one.
	// They are discarded unapplied, so the index does not know their records.
	DiscardedEnds map[record.Partition]record.Offset
	// Leftovers are the entries beyond each shard's Raft log that an unfinished installation of a snapshot has
	// fetched. They stay in the log without being applied, so a rebuild of the state must skip them.
	Leftovers map[record.Shard][]record.Index
	// Uncopied are the shards in which the node had no vote yet. It was still copying them, so it may lack records of any age.
	Uncopied []record.Shard
}

// ErrNotWhole is returned by a quick recovery of a directory that needs a full one.
var ErrNotWhole = errors.New("the data directory is not whole")

// An Advancer is a StateMachine whose Restore takes long.
type Advancer interface {
	// Advance raises the applied index to that of a snapshot of the present state. It is the last call.
	Advance(at record.Index) error
}

// BeginRecovery marks a data directory before a recovery changes it, so that Start fails until Recover has
// succeeded. It reports whether an earlier recovery was interrupted. hadPeers carries over what a finished
// Recover has found.
func BeginRecovery(fs log.FS, dir string, hadPeers bool) (interrupted bool, err error) {
	switch err := checkRecovered(fs, dir); {
	case errors.Is(err, ErrRecovering):
		return true, nil
	case err != nil:
		return false, err
	}
	var content []byte
	if hadPeers {
		content = []byte{1}
	}
	return false, writeFile(fs, fs.PathJoin(dir, recoveringName), content)
}

// Recover continues with the data in this directory and accepts the loss of everything else. It applies all
// entries in the log and makes this node the only member of the cluster. If there were other members, the
// cluster gets a new ID, so that nodes with the old one cannot join. Recover is called after BeginRecovery and
// instead of Start, and only Close may be called afterwards.
//
// A quick recovery trusts the state machines as a start does, instead of rebuilding them from the log. It returns
// ErrNotWhole if a start would not.
func (n *Node) Recover(machines func(record.Shard) StateMachine, quick bool, repair RepairFunc) (*Recovery, error) {
	fs, dir := n.config.FS, n.config.Dir
	identity := *n.currentIdentity()
	if !identity.isFormed() {
		return nil, fmt.Errorf("data directory %s belongs to a node that has not joined a cluster: nothing to recover", dir)
	}
	marker := fs.PathJoin(dir, recoveringName)
	hadPeers, err := readFile(fs, marker, 1)
	if err != nil {
		return nil, err
	}
	shards := record.Shard(identity.shards() + 1)
	for number := range shards {
		if err := n.Group(number).open(machines(number)); err != nil {
			return nil, fmt.Errorf("open shard %d: %w", number, err)
		}
	}
	recordedEnd, err := n.readLogEnd()
	if err != nil {
		return nil, err
	}
	result := &Recovery{Cluster: len(hadPeers) > 0, DiscardedEnds: map[record.Partition]record.Offset{}, Leftovers: map[record.Shard][]record.Index{}}
	if result.Lost, err = n.findLosses(recordedEnd); err != nil {
		return nil, err
	}
	if quick && (len(result.Lost) > 0 || slices.ContainsFunc(n.allGroups(), (*Group).isBehindSnapshot)) {
		return nil, ErrNotWhole
	}
	if !result.Cluster {
		if result.Cluster, err = n.wasClustered(&identity, len(result.Lost) > 0); err == nil && result.Cluster {
			err = writeFile(fs, marker, []byte{1})
		}
		if err != nil {
			return nil, err
		}
	}
	if result.Cluster && len(result.Lost) == 0 { // Otherwise the configuration with the vote may be lost.
		if result.Uncopied, err = n.shardsWithoutVote(&identity); err != nil {
			return nil, err
		}
	}
	for number := range shards {
		err := n.Group(number).recoverEntries(result)
		if quick && (err != nil || len(result.Lost) > 0) {
			return nil, errors.Join(ErrNotWhole, err)
		}
		if err == nil {
			result.Leftovers[number], err = n.Group(number).findLeftovers()
		}
		if err != nil {
			return nil, fmt.Errorf("recover shard %d: %w", number, err)
		}
	}
	err = repair(result, func(number record.Shard) func(func(Committed) error) error {
		g := n.Group(number)
		return g.retainedEntries(g.machine.Applied())
	})
	if err != nil {
		return nil, err
	}
	for number := range shards {
		if err := n.Group(number).restoreAsSingleMember(quick); err != nil {
			return nil, fmt.Errorf("recover shard %d: %w", number, err)
		}
	}
	if result.Cluster {
		if identity.Cluster, err = newClusterID(); err != nil {
			return nil, err
		}
		identity.members = nil
	}
	identity.started, identity.addedStarted = true, identity.AddedShards
	if err := n.setIdentity(&identity); err != nil {
		return nil, err
	}
	if err := n.writeLogEnd(n.config.Log.Stats().DurableEnd); err != nil { // lower than before, if data was lost
		return nil, err
	}
	if err := fs.RemoveAll(fs.PathJoin(dir, fenceName)); err != nil {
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

// wasClustered reports whether the node may have had peers that keep its cluster ID.
func (n *Node) wasClustered(identity *identityFile, hasLosses bool) (bool, error) {
	if hasLosses && !isSoleFounder(identity) {
		return true, nil // The configurations that had the peers may be lost.
	}
	for number := range record.Shard(identity.shards() + 1) {
		if alone, err := n.Group(number).isAlone(identity); err != nil || !alone {
			return true, err
		}
	}
	return false, nil
}

// shardsWithoutVote returns the shards whose newest stored configuration gives this node no vote.
func (n *Node) shardsWithoutVote(identity *identityFile) (found []record.Shard, err error) {
	for number := range record.Shard(identity.shards() + 1) {
		stored, err := n.Group(number).storedConfigurations()
		if err != nil {
			return nil, err
		}
		votes := slices.Contains(identity.members, identity.peer())
		if len(stored) > 0 {
			member, _ := findMember(stored[len(stored)-1].Servers, identity.peer())
			votes = member != nil && member.Suffrage == raft.Voter
		}
		if !votes {
			found = append(found, number)
		}
	}
	return found, nil
}

// storedConfigurations returns that of the newest snapshot and those after it.
func (g *Group) storedConfigurations() ([]raft.Configuration, error) {
	var stored []raft.Configuration
	var from record.Index
	if meta := g.snapshots.newest(); meta != nil {
		stored, from = append(stored, raft.DecodeConfiguration(meta.Configuration)), record.Index(meta.Index)+1
	}
	err := g.log.Scan(from, g.log.Last(), func(info log.EntryInfo, payload []byte) error {
		if raft.LogType(info.Kind) == raft.LogConfiguration {
			stored = append(stored, raft.DecodeConfiguration(payload))
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the members of shard %d: %w", g.number, err)
	}
	return stored, nil
}

// isAlone reports whether this node is the only member in the group's stored configurations. The identity
// only knows the cluster's founders.
func (g *Group) isAlone(identity *identityFile) (bool, error) {
	stored, err := g.storedConfigurations()
	if err != nil {
		return false, err
	}
	if len(stored) == 0 {
		return isSoleFounder(identity), nil
	}
	return !slices.ContainsFunc(stored, func(c raft.Configuration) bool {
		return len(c.Servers) != 1 || c.Servers[0].ID != identity.peer().ServerID()
	}), nil
}

// isSoleFounder reports whether the cluster was formed by this node alone.
func isSoleFounder(identity *identityFile) bool {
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

// recoverEntries applies the entries in the log, and adds their number and the losses to the result.
func (g *Group) recoverEntries(result *Recovery) error {
	g.lock()
	defer g.unlock()
	if err := g.markStarted(); err != nil {
		return err
	}
	if err := errors.Join(g.restoreTermFromLog(), g.resumeInstall()); err != nil {
		return err
	}
	if err := g.restore(); err != nil {
		return err
	}
	before, last := g.lastInState(), g.log.Last()
	if last <= before || g.log.First() > before+1 {
		return nil
	}
	// The entries after a blank one build on a change that the state machine has never seen.
	end := last + 1
	err := g.log.Scan(before+1, last, func(info log.EntryInfo, tail []byte) error {
		if log.IsBlank(info, tail) {
			end = min(end, info.Index)
		}
		if info.Index > end && raft.LogType(info.Kind) == raft.LogCommand {
			result.noteDiscarded(tail)
		}
		return nil
	})
	if err == nil && end <= last {
		result.Lost = append(result.Lost, fmt.Sprintf("shard %d: entries %d to %d, of which the first is damaged", g.number, end, last))
		err = g.log.Truncate(end + 1)
	}
	if err != nil {
		return err
	}
	result.Entries += uint64(end - 1 - before)
	return g.apply(end - 1)
}

// isBehindSnapshot reports whether the state machine must be rebuilt, as after an interrupted installation.
func (g *Group) isBehindSnapshot() bool {
	if g.snapshots == nil { // The node does not have this shard.
		return false
	}
	meta := g.snapshots.newest()
	return meta != nil && uint64(g.machine.Applied()) < meta.Applied
}

// findLeftovers returns the entries that follow both the state and the Raft log.
func (g *Group) findLeftovers() (found []record.Index, err error) {
	err = g.log.Scan(max(g.lastInState(), g.log.Last())+1, math.MaxInt64, func(info log.EntryInfo, _ []byte) error {
		found = append(found, info.Index)
		return nil
	})
	return found, err
}

// noteDiscarded adds the batches of an entry to DiscardedEnds.
func (r *Recovery) noteDiscarded(tail []byte) {
	footer, err := record.ParseFooter(tail)
	if err != nil {
		return // The entry is discarded anyway.
	}
	for i := range footer.BatchCount() {
		row := footer.Batch(i)
		r.DiscardedEnds[row.Partition] = max(r.DiscardedEnds[row.Partition], row.NextOffset())
	}
}

// restoreAsSingleMember takes a snapshot whose only member is this node, and restores the state
// machine from it. With quick, the state machine may keep what it has.
func (g *Group) restoreAsSingleMember(quick bool) error {
	g.lock()
	defer g.unlock()
	meta, err := g.snapshotAsSingleMember()
	if err != nil {
		return err
	}
	if machine, ok := g.machine.(Advancer); ok && quick {
		return machine.Advance(record.Index(meta.Index))
	}
	_, state, err := g.snapshots.openRepairing(g.snapshots.path(meta.id()))
	if err != nil {
		return err
	}
	err = g.machine.Restore(state, record.Index(meta.Index), g.retainedEntries(record.Index(meta.Index)))
	return errors.Join(err, state.Close())
}

// snapshotAsSingleMember takes a snapshot with this node as the only member, and makes the log consistent
// with it. Its index is higher than that of all existing state, so that older state is not mistaken for the
// recovered one. It also exceeds that of the leftovers, which would hide new entries with their indexes.
func (g *Group) snapshotAsSingleMember() (*snapshotMeta, error) {
	leftovers, err := g.findLeftovers()
	if err != nil {
		return nil, err
	}
	at := slices.Max(append(leftovers, g.lastInState(), g.log.Last())) + 1
	term, err := g.stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil {
		return nil, err
	}
	if meta := g.snapshots.newest(); meta != nil {
		term = max(term, meta.Term)
	}
	term = termAfterLoss(term, time.Now())
	if err := g.stable.SetUint64([]byte(keyCurrentTerm), term); err != nil {
		return nil, err
	}
	self := g.node.self().ServerID()
	configuration := raft.Configuration{Servers: []raft.Server{{ID: self, Address: raft.ServerAddress(self)}}}
	write, release, err := g.machine.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("snapshot of the state machine: %w", err)
	}
	defer release()
	writer, err := g.snapshots.Create(1, uint64(at), term, configuration, uint64(at), nil)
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

// termAfterLoss returns a term above those of the lost history. Terms are leader epochs: a Kafka
// consumer that sees a higher one asks where its own ended, and so learns what it has read in vain.
// The lost terms are unknown, but elections are rarer than seconds, so the clock is ahead of them.
func termAfterLoss(known uint64, now time.Time) uint64 {
	const (
		start   = 946_684_800   // of 2000, in seconds since 1970
		highest = 1<<31 - 1<<26 // A clock that is far ahead must leave room in the 31 bits of an epoch.
		margin  = 16            // for a clock that is behind
	)
	return max(known+margin, uint64(min(max(now.Unix()-start, 0), highest)))
}
