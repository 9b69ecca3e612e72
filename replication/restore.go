package replication

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

const (
	// restoringName is a file that exists from BeginRestore until EndRestore.
	restoringName = "restoring"
	// RestoredName is a file that exists from then until a node has started with the directory.
	RestoredName = "restored"
)

// ErrRestoring is returned for a data directory whose restore was interrupted.
var ErrRestoring = errors.New("a restore into it was interrupted; empty it and restore again")

// BeginRestore gives an empty directory the identity of the only node of a new cluster. The caller
// sets the node's number and the counts of shards. Until EndRestore, CheckNotRestoring fails.
func BeginRestore(fs log.FS, dir string, identity Identity) (_ *Identity, err error) {
	if err := writeFile(fs, fs.PathJoin(dir, restoringName), nil); err != nil {
		return nil, err
	}
	f := &identityFile{Identity: identity}
	if _, err := rand.Read(f.Incarnation[:]); err != nil {
		return nil, fmt.Errorf("generate an incarnation: %w", err)
	}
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
	// Entries visits entries in ascending order: at least those that are live in the state, and all that
	// follow it up to the last one.
	Entries(visit func([]log.Entry) error) error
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
		if err := n.Group(number).restoreAsSingleMember(); err != nil {
			return fmt.Errorf("shard %d: %w", number, err)
		}
	}
	identity.started, identity.addedStarted = true, identity.AddedShards
	if err := n.setIdentity(&identity); err != nil {
		return err
	}
	return n.writeLogEnd(n.config.Log.Stats().DurableEnd)
}

// load stores the entries of a backup as a follower stores those before a snapshot, and applies them.
func (g *Group) load(backup ShardBackup) error {
	g.lock()
	defer g.unlock()
	last, term := backup.Last()
	// Terms are leader epochs, which must not fall below those of the stored batches.
	if err := errors.Join(g.markStarted(), g.stable.SetUint64([]byte(keyCurrentTerm), uint64(term))); err != nil {
		return err
	}
	if err := backup.Entries(g.log.Backfill); err != nil {
		return err
	}
	err := backup.State(func(at record.Index, state io.Reader) error {
		return g.machine.Restore(state, at, g.retainedEntries(at))
	})
	if err == nil {
		err = g.apply(last)
	}
	if err == nil && g.machine.Applied() != last {
		err = fmt.Errorf("shard %d ends at entry %d instead of %d: %w", g.number, g.machine.Applied(), last, record.ErrCorrupt)
	}
	return err
}
