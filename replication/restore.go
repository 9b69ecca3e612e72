package replication

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

const (
	// restoringName is a file that exists from MarkRestoring until EndRestore.
	restoringName = "restoring"
	// RestoredName is a file that exists from then until a node has started with the directory.
	RestoredName = "restored"
)

// ErrRestoring is returned for a data directory whose restore was interrupted.
var ErrRestoring = errors.New("a restore into it was interrupted; run 'stela restore' again to continue")

// MarkRestoring makes CheckNotRestoring fail until EndRestore, and stores a note for ReadRestoring.
func MarkRestoring(fs log.FS, dir string, note []byte) error {
	return writeFile(fs, fs.PathJoin(dir, restoringName), note)
}

// ReadRestoring returns the note of an interrupted restore, or an error that wraps fs.ErrNotExist.
func ReadRestoring(fs log.FS, dir string) ([]byte, error) {
	f, err := fs.Open(fs.PathJoin(dir, restoringName))
	if err != nil {
		return nil, err
	}
	note, err := io.ReadAll(f)
	return note, errors.Join(err, f.Close())
}

// ClearRestore removes what a restore has written, except for its mark and the given names. It leaves other
// files alone, which an operator may have added after an interruption.
func ClearRestore(fs log.FS, dir string, keep []string) error {
	for _, name := range []string{identityName, registryName, takingOverName, SkipUnresolvedName, raftDir, "index", "log"} {
		if !slices.Contains(keep, name) {
			if err := fs.RemoveAll(fs.PathJoin(dir, name)); err != nil {
				return err
			}
		}
	}
	return fsync.Dir(fs, dir)
}

// AbandonRestore removes all that a restore has written, and its mark last.
func AbandonRestore(fs log.FS, dir string) error {
	// Without its note, no later restore builds on what a crash leaves here. Emptying it needs no free space.
	mark, err := fs.Create(fs.PathJoin(dir, restoringName), "stela-raft")
	if err != nil {
		return err
	}
	err = errors.Join(mark.Sync(), mark.Close(), ClearRestore(fs, dir, nil))
	for _, name := range []string{identityName + ".new", registryName + ".new", takingOverName + ".new", SkipUnresolvedName + ".new", restoringName + ".new", lockName, restoringName} {
		if err == nil {
			err = fs.RemoveAll(fs.PathJoin(dir, name))
		}
	}
	return err
}

// BeginRestore gives a marked directory the identity of the only node of a new cluster. The caller sets
// all but the cluster's ID.
func BeginRestore(fs log.FS, dir string, identity Identity) (_ *Identity, err error) {
	f := &identityFile{Identity: identity}
	if f.Cluster, err = newClusterID(); err != nil {
		return nil, err
	}
	return &f.Identity, f.save(fs, dir)
}

// EndRestore makes a restored directory usable.
func EndRestore(fs log.FS, dir string) error {
	if err := fs.Rename(fs.PathJoin(dir, restoringName), fs.PathJoin(dir, RestoredName)); err != nil {
		return err
	}
	return fsync.Dir(fs, dir)
}

// forgetRestore needs no sync, since the next start would repeat it.
func forgetRestore(fs log.FS, dir string) error {
	path := fs.PathJoin(dir, RestoredName)
	if _, err := fs.Stat(path); errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	return fs.Remove(path)
}

// CheckNotRestoring returns an error if a directory holds only a part of a backup.
func CheckNotRestoring(fs log.FS, dir string) error {
	_, err := fs.Stat(fs.PathJoin(dir, restoringName))
	switch {
	case errors.Is(err, iofs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("check for an interrupted restore: %w", err)
	}
	return fmt.Errorf("data directory %s: %w", dir, ErrRestoring)
}

// A ShardBackup is what Restore needs of a shard.
type ShardBackup interface {
	// IsInLog reports whether the log has the entries. Otherwise the state machine gets them without
	// positions, and the repair must add the live ones to the log.
	IsInLog() bool
	// Entries visits the entries of a range in ascending order: at least those that are live in the state,
	// and all that follow it.
	Entries(from, through record.Index, visit func([]log.Entry) error) error
	// State calls read with a state that ExportState has returned.
	State(read func(at record.Index, state io.Reader) error) error
	// Last returns the index and the term of the last entry.
	Last() (record.Index, record.Term)
}

// Restore fills the directory of BeginRestore with a backup of each shard, and lets repair change the
// result. It is called instead of Start, and only Close may be called afterwards.
func (n *Node) Restore(machines func(record.Shard) StateMachine, backup func(record.Shard) ShardBackup, repair func() error) error {
	identity := *n.currentIdentity()
	shards := record.Shard(identity.shards() + 1)
	for number := range shards {
		g := n.Group(number)
		if err := g.open(machines(number)); err != nil {
			return fmt.Errorf("open shard %d: %w", number, err)
		}
		if err := g.load(backup(number)); err != nil {
			return err
		}
	}
	if err := repair(); err != nil {
		return err
	}
	for number := range shards {
		if err := n.Group(number).restoreAsSingleMember(false); err != nil {
			return fmt.Errorf("shard %d: %w", number, err)
		}
	}
	identity.started, identity.addedStarted = true, identity.AddedShards
	if err := n.setIdentity(&identity); err != nil {
		return err
	}
	return n.writeLogEnd(n.config.Log.Stats().DurableEnd)
}

// load applies the state and the entries of a backup, as far as an interrupted restore has not done so.
func (g *Group) load(backup ShardBackup) error {
	g.lock()
	defer g.unlock()
	last, term := backup.Last()
	// Terms are leader epochs, which must not fall below those of the stored batches.
	if err := errors.Join(g.markStarted(), g.stable.SetUint64([]byte(keyCurrentTerm), uint64(term))); err != nil {
		return err
	}
	err := backup.State(func(at record.Index, state io.Reader) error {
		switch {
		case g.machine.Applied() >= at:
			return nil
		case backup.IsInLog():
			return g.machine.Restore(state, at, g.retainedEntries(at))
		}
		return g.machine.Restore(state, at, func(visit func(Committed) error) error {
			return eachBatch(backup, 1, at, func(batch []Committed) (err error) {
				for i := 0; err == nil && i < len(batch); i++ {
					err = visit(batch[i])
				}
				return err
			})
		})
	})
	if err == nil && backup.IsInLog() {
		err = g.apply(last)
	} else if err == nil {
		err = eachBatch(backup, g.machine.Applied()+1, last, func(batch []Committed) error {
			if applied := g.machine.Applied(); batch[len(batch)-1].Index != applied+record.Index(len(batch)) {
				return fmt.Errorf("shard %d lacks an entry after %d: %w", g.number, applied, record.ErrCorrupt)
			}
			return g.applyBatch(batch)
		})
	}
	if err == nil && g.machine.Applied() != last {
		err = fmt.Errorf("shard %d ends at entry %d instead of %d: %w", g.number, g.machine.Applied(), last, record.ErrCorrupt)
	}
	return err
}

// eachBatch converts the entries of a backup for the state machine, which needs only their footers.
func eachBatch(backup ShardBackup, from, through record.Index, visit func([]Committed) error) error {
	var batch []Committed
	return backup.Entries(from, through, func(entries []log.Entry) error {
		for chunk := range slices.Chunk(entries, replayBatch) {
			batch = batch[:0]
			for _, e := range chunk {
				footer, _ := record.FooterSize(e.Payload) // Raft's own entries have none.
				info := log.EntryInfo{Index: e.Index, Term: e.Term, Kind: e.Kind, Bytes: uint32(len(e.Payload))}
				batch = append(batch, committed(info, slices.Clone(e.Payload[len(e.Payload)-footer:])))
			}
			if err := visit(batch); err != nil {
				return err
			}
		}
		return nil
	})
}
