// Package tempdir creates temporary directories that a later process deletes if their owner is killed.
package tempdir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/log"
)

// temporaryMark is the file that allows the deletion of a directory. It contains the directory's name, so
// that a copy or a renamed directory stays. The directory's process holds a lock on it, which the kernel
// releases even after SIGKILL.
const temporaryMark = "temporary"

// A Dir is a directory that this process has created for itself.
type Dir struct {
	Path string
	mark *os.File // locked while it is open
}

// New creates a directory in parent, and deletes those with the same prefix that killed processes have left there.
func New(parent, prefix string) (*Dir, error) {
	removeAbandoned(parent, prefix)
	path, err := os.MkdirTemp(parent, prefix)
	if err != nil {
		return nil, fmt.Errorf("create a temporary data directory: %w", err)
	}
	mark, err := os.OpenFile(filepath.Join(path, temporaryMark), os.O_RDWR|os.O_CREATE|os.O_EXCL, private.FileMode)
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	d := &Dir{Path: path, mark: mark}
	// Another process that is starting may hold the lock for a moment. It leaves the directory alone, since the mark is empty.
	if err = syscall.Flock(int(mark.Fd()), syscall.LOCK_EX); err == nil {
		_, err = mark.WriteString(filepath.Base(path))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("mark %s as temporary: %w", path, err), d.Remove())
	}
	return d, nil
}

// Remove deletes the directory. The mark goes last, so that a later process finishes an interrupted deletion.
func (d *Dir) Remove() error {
	defer d.mark.Close()
	entries, _ := os.ReadDir(d.Path) // RemoveAll reports the same problems.
	for _, entry := range entries {
		if entry.Name() == temporaryMark {
			continue
		}
		if err := os.RemoveAll(filepath.Join(d.Path, entry.Name())); err != nil {
			return fmt.Errorf("delete the temporary data: %w", err)
		}
	}
	return os.RemoveAll(d.Path)
}

// lockMark opens and locks the mark of a directory. It fails with EWOULDBLOCK if another process holds the lock.
func lockMark(path string) (*os.File, error) {
	mark, err := os.OpenFile(filepath.Join(path, temporaryMark), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(mark.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(err, mark.Close())
	}
	return mark, nil
}

// marks reports whether a mark that was just opened belongs to a directory.
func marks(mark *os.File, path string) bool {
	name, err := io.ReadAll(io.LimitReader(mark, 256))
	return err == nil && string(name) == filepath.Base(path)
}

// removeAbandoned deletes this user's temporary directories in parent whose processes are gone. Errors are
// ignored, because they must not keep a new process from starting.
func removeAbandoned(parent, prefix string) {
	entries, _ := os.ReadDir(parent)
	for _, entry := range entries {
		if entry.IsDir() && strings.HasPrefix(entry.Name(), prefix) && isOwn(entry) {
			removeIfAbandoned(filepath.Join(parent, entry.Name()))
		}
	}
}

func isOwn(entry fs.DirEntry) bool {
	info, err := entry.Info()
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Geteuid()
}

func removeIfAbandoned(path string) {
	mark, err := lockMark(path)
	if err != nil {
		return
	}
	defer mark.Close()
	if !marks(mark, path) {
		return
	}
	// A command such as 'stela recover' may be using the directory.
	if lock, err := log.OSFS().Lock(filepath.Join(path, "LOCK")); err == nil {
		defer lock.Close()
		_ = (&Dir{Path: path, mark: mark}).Remove()
	}
}

// Keep makes sure that New never deletes a data directory that the user has named, even if a killed
// process has left it behind.
func Keep(path, prefix string) error {
	// The node creates a directory that is missing, and reports other problems with its path.
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	if !strings.HasPrefix(filepath.Base(path), prefix) {
		return nil
	}
	mark, err := lockMark(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("data directory %s is in use by another process, or cannot be locked: %w", path, err)
	}
	defer mark.Close()
	if !marks(mark, path) {
		return nil
	}
	return errors.Join(mark.Truncate(0), os.Remove(mark.Name())) // A node that is starting may have the mark open.
}
