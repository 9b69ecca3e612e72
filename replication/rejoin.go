package replication

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// A node that has lost data rejoins its cluster as a new member, like a node with an empty disk: with a new
// incarnation, which is not a voter until it has caught up. Each step can be interrupted and is completed by
// the next start:
//
//  1. Start detects the loss, stores the new identity in the file "rejoin", and returns ErrRejoin. Everything must
//     be closed.
//  2. OpenIdentity finds the file. It moves the contents of the directories log, index and raft to a backup
//     subdirectory within each of them, because they may be separate disks.
//  3. The new identity replaces the old one, and "rejoin" is removed.
//
// The backup may be the best remaining copy of the data. It is removed when this incarnation is a voter in
// every shard, or when the disk is nearly full and all shards have leaders.

// ErrRejoin is returned by Start when the data directory has lost data that the cluster still has. The caller
// must close everything that uses the directory and start again with OpenIdentity.
var ErrRejoin = errors.New("data directory has lost data: rejoining the cluster")

const (
	rejoinName          = "rejoin"  // the file with the new identity
	backupPrefix        = "former-" // prefix of backup directories; the new incarnation follows
	backupCheckInterval = 2 * time.Second
	// removeInterval is the pause between removed files, because discards slow down some disks.
	removeInterval = 20 * time.Millisecond
)

// backedUpDirs returns the directories whose contents belong to one incarnation.
func backedUpDirs() []string { return []string{"log", "index", raftDir} }

// rejoin prepares this node to rejoin the cluster, and returns ErrRejoin.
func (n *Node) rejoin(lost []string) error {
	return rejoin(n.config.FS, n.config.Dir, *n.currentIdentity(), n.config.Logger, lost)
}

// rejoinIfIncomplete is called when a shard failed to start. If its state cannot be restored because entries are missing
// or damaged here, the node prepares to rejoin and returns ErrRejoin. Entries can be missing for these reasons:
//
//   - The node installed a snapshot, and entries were removed on the others during the transfer. A release with
//     feature level 0 did not detect this.
//   - They are damaged here, and all other nodes have removed them.
//   - A segment file was lost.
//
// Several nodes may be incomplete at once, so a node whose vote the others need returns a *VoteNeededError, as in
// RejoinAfterDamage. In all other cases, rejoinIfIncomplete returns cause.
func (n *Node) rejoinIfIncomplete(cause error) error {
	if !errors.Is(cause, record.ErrCorrupt) || !n.roster.hasOtherVoters() {
		return cause
	}
	if waiting := awaitStableLeaders(n.ctx, n.endpoint, n.config.HeartbeatTimeout); waiting != "" {
		return &VoteNeededError{Cause: cause, WaitingFor: waiting}
	}
	return n.rejoin([]string{cause.Error()})
}

// RejoinAfterDamage is called when the log of a cluster node cannot be opened because of damage that no
// checksum can correct. It prepares the node to rejoin and returns ErrRejoin. If the node belongs to no
// cluster, it returns cause.
//
// Rejoining gives up this node's vote and its mostly intact log. If two nodes were damaged at the same time,
// no majority would be left. RejoinAfterDamage therefore first checks whether the other nodes have leaders
// without this one. If not, it changes nothing and returns a *VoteNeededError. config.Log and config.Identity
// are not used.
func RejoinAfterDamage(config *Config, cause error) error {
	identity, err := readIdentity(config.FS, config.Dir)
	if err != nil || !identity.isFormed() {
		return errors.Join(cause, err)
	}
	if waiting := awaitOtherLeaders(config, identity); waiting != "" {
		return &VoteNeededError{Cause: cause, WaitingFor: waiting}
	}
	return rejoin(config.FS, config.Dir, *identity, config.Logger, []string{cause.Error()})
}

func rejoin(fs log.FS, dir string, next identityFile, logger *slog.Logger, lost []string) error {
	next.started, next.addedStarted = false, 0
	if _, err := rand.Read(next.Incarnation[:]); err != nil {
		return fmt.Errorf("generate an incarnation: %w", err)
	}
	if err := writeFile(fs, fs.PathJoin(dir, rejoinName), next.bytes()); err != nil {
		return fmt.Errorf("prepare to rejoin the cluster: %w", err)
	}
	logger.Error("this node has lost data: rejoining as a non-voter until it has caught up",
		"lost", strings.Join(lost, "; "), "backup", backupName(&next))
	return ErrRejoin
}

// backupName returns the name of the backup directories that are created when next replaces the current
// incarnation.
func backupName(next *identityFile) string {
	return backupPrefix + hex.EncodeToString(next.Incarnation[:4])
}

// finishRejoin completes a prepared rejoin, from wherever it was interrupted.
func finishRejoin(fs log.FS, dir string) error {
	path := fs.PathJoin(dir, rejoinName)
	b, err := readFile(fs, path, identityMaxBytes)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	next, err := parseIdentity(b)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	current, err := readIdentity(fs, dir)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	if current == nil || current.Incarnation != next.Incarnation {
		if err := moveToBackup(fs, dir, backupName(next), current); err != nil {
			return fmt.Errorf("move the contents of data directory %s to backup: %w", dir, err)
		}
		if err := next.save(fs, dir); err != nil {
			return err
		}
	}
	if err := fs.Remove(path); err != nil {
		return fmt.Errorf("remove %s: %w", path, err)
	}
	return fsync.Dir(fs, dir)
}

// moveToBackup moves all data of the current incarnation to the backup.
func moveToBackup(fs log.FS, dir, name string, current *identityFile) error {
	if current != nil {
		if err := writeFile(fs, fs.PathJoin(dir, identityName+"."+name), current.bytes()); err != nil {
			return err
		}
		if err := current.addEarlierIncarnation(fs, dir); err != nil {
			return err
		}
	}
	for _, folder := range backedUpDirs() {
		if err := moveInto(fs, fs.PathJoin(dir, folder), name); err != nil {
			return err
		}
	}
	return nil
}

// moveInto moves the contents of a directory into a subdirectory, except for earlier backups and lock files.
func moveInto(fs log.FS, folder, name string) error {
	names, err := fs.List(folder)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list %s: %w", folder, err)
	}
	target := fs.PathJoin(folder, name)
	if err := fsync.Mkdir(fs, target, private.DirMode); err != nil {
		return err
	}
	for _, file := range names {
		if strings.HasPrefix(file, backupPrefix) || file == lockName {
			continue
		}
		if err := fs.Rename(fs.PathJoin(folder, file), fs.PathJoin(target, file)); err != nil {
			return fmt.Errorf("move %s: %w", fs.PathJoin(folder, file), err)
		}
	}
	return errors.Join(fsync.Dir(fs, target), fsync.Dir(fs, folder))
}

const lockName = "LOCK" // of the log and the index

// listBackups returns the paths of all backups.
func listBackups(fs log.FS, dir string) ([]string, error) {
	var found []string
	for _, parent := range append(backedUpDirs(), "") {
		folder := fs.PathJoin(dir, parent)
		names, err := fs.List(folder)
		if err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return nil, fmt.Errorf("list %s: %w", folder, err)
		}
		for _, name := range names {
			if strings.HasPrefix(strings.TrimPrefix(name, identityName+"."), backupPrefix) {
				found = append(found, fs.PathJoin(folder, name))
			}
		}
	}
	return found, nil
}

// watchBackups starts runBackupRemoval if there is a backup.
func (n *Node) watchBackups() error {
	paths, err := listBackups(n.config.FS, n.config.Dir)
	if err == nil && len(paths) > 0 {
		n.spawn(func() { n.runBackupRemoval(paths) })
	}
	return err
}

// runBackupRemoval removes the backup when it is no longer needed.
func (n *Node) runBackupRemoval(paths []string) {
	for removable := false; !removable; removable = n.canRemoveBackups() {
		if !pause(backupCheckInterval, n.ctx.Done()) {
			return
		}
	}
	slices.Sort(paths) // remove the identity first, since the other parts are useless without it
	for _, path := range paths {
		if err := n.removeSlowly(path); err != nil {
			n.config.Logger.Warn("cannot remove the backup", "path", path, "error", err)
			return
		}
	}
	n.config.Logger.Info("node has caught up: removing the backup")
}

// canRemoveBackups reports whether the cluster no longer needs the backup.
func (n *Node) canRemoveBackups() bool {
	isShort := n.config.Log.CheckSpace() != nil
	for number := range n.Shards() + 1 {
		g := n.Group(record.Shard(number))
		in := g.currentInstance()
		if in == nil {
			return false
		}
		if _, leader := in.raft.LeaderWithID(); leader == "" || !isShort && !in.isVoter() {
			return false
		}
	}
	return true
}

// removeSlowly removes a file or directory tree slowly.
func (n *Node) removeSlowly(path string) error {
	fs := n.config.FS
	info, err := fs.Stat(path)
	if err != nil {
		return err
	}
	if info.IsDir() {
		names, err := fs.List(path)
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := n.removeSlowly(fs.PathJoin(path, name)); err != nil {
				return err
			}
		}
		return fs.Remove(path)
	}
	if !pause(removeInterval, n.ctx.Done()) {
		return ErrClosed
	}
	return fs.Remove(path)
}
