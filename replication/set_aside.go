package replication

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/internal/shell"
	"github.com/stela-db/stela/log"
)

// A node whose data belongs to an abandoned history makes room for a new copy by setting the data aside. The
// data moves to a subdirectory, because the data directory may be a mount point. Unlike the backup of a
// rejoin, that subdirectory is a data directory of its own, and only the operator deletes it.

const (
	setAsidePrefix = "set-aside-" // of the subdirectories; the time follows
	// settingAsideName is a file with the name of the subdirectory, while the data is being moved.
	settingAsideName = "setting-aside"
	// mustJoinName replaces that file, and counts until the node has joined a cluster. With their old flags, the
	// emptied nodes could otherwise found an empty cluster at the addresses that their clients still use.
	mustJoinName = "must-join"
)

// ErrSetAside is wrapped by the error for a directory whose data has been set aside, or partly so.
var ErrSetAside = errors.New("the node's data was set aside")

// SetAside moves the data of a stopped node to a new subdirectory, and returns its path. Files of the operator,
// such as certificates, stay. After an interruption, the next call continues.
func SetAside(fs log.FS, dir string, now time.Time) (string, error) {
	marker := fs.PathJoin(dir, settingAsideName)
	name, err := readFile(fs, marker, 1<<10)
	if errors.Is(err, iofs.ErrNotExist) {
		name = []byte(setAsidePrefix + now.UTC().Format("20060102T150405.000Z"))
		if err = checkMovable(fs, dir); err == nil {
			err = writeFile(fs, marker, name)
		}
	}
	if err != nil {
		return "", err
	}
	target := fs.PathJoin(dir, string(name))
	if err := fsync.MkdirAll(fs, target, private.DirMode); err != nil {
		return "", err
	}
	for _, file := range append(backedUpDirs(), fenceName, identityName, registryName, addressesName, earlierIncarnationsName, rejoinName,
		recoveringName, RestoredName, takingOverName, refusedName, SkipUnresolvedName) {
		if err := fs.Rename(fs.PathJoin(dir, file), fs.PathJoin(target, file)); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return "", err
		}
	}
	if err := errors.Join(fsync.Dir(fs, target), fsync.Dir(fs, dir)); err != nil {
		return "", err
	}
	if err := fs.Rename(marker, fs.PathJoin(dir, mustJoinName)); err != nil {
		return "", err
	}
	return target, fsync.Dir(fs, dir)
}

// checkMovable returns an error unless a directory has a node's data, all of it on one file system.
func checkMovable(fs log.FS, dir string) error {
	if _, err := fs.Stat(fs.PathJoin(dir, identityName)); err != nil {
		return fmt.Errorf("%s has no data of a node to set aside: %w", dir, err)
	}
	parent, err := fs.Stat(dir)
	if err != nil {
		return err
	}
	for _, name := range backedUpDirs() {
		path := fs.PathJoin(dir, name)
		if info, err := fs.Stat(path); err == nil && info.DeviceID() != parent.DeviceID() {
			return fmt.Errorf("%s is on another file system than %s, so the data cannot be set aside; start the node with --join and other, empty directories", path, dir)
		}
	}
	return nil
}

// IsEmptiedBySetAside reports whether the names in a directory show that its data was set aside, and that no node
// has used it since.
func IsEmptiedBySetAside(names []string) bool {
	data := append(backedUpDirs(), identityName, settingAsideName)
	return slices.Contains(names, mustJoinName) && !slices.ContainsFunc(data, func(name string) bool { return slices.Contains(names, name) })
}

// CheckNotSettingAside returns an error if SetAside was interrupted.
func CheckNotSettingAside(fs log.FS, dir string) error {
	_, err := fs.Stat(fs.PathJoin(dir, settingAsideName))
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("%w only in part: finish that with 'stela recover --data %s --set-aside'", ErrSetAside, shell.Argument(dir))
}

// CheckMayFound returns an error if a node whose data was set aside has not joined a cluster since.
func CheckMayFound(fs log.FS, dir string) error {
	_, err := fs.Stat(fs.PathJoin(dir, mustJoinName))
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if identity, err := readIdentity(fs, dir); err == nil && identity.isFormed() {
		return nil
	}
	return fmt.Errorf("%w, and it must not found an empty cluster in %s: start it with --join and the --raft address of a node of the running cluster", ErrSetAside, dir)
}
