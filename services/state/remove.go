package state

import (
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
)

// IsServiceDirectory reports whether a service has run on a directory of the operating system.
func IsServiceDirectory(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, identityName))
	return err == nil && Exists(OSFS(), dir)
}

// InUse reports whether the database in such a directory cannot be locked, as while a service has it open.
func InUse(dir string) bool {
	lock, err := pebble.LockDirectory(filepath.Join(dir, liveName), OSFS())
	return err != nil || lock.Close() != nil
}

// Remove deletes the files of a stopped service from such a directory, and leaves all others.
func Remove(dir string) error {
	for _, name := range []string{nextName, oldName, liveName, identityName} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	_ = os.Remove(dir) // This fails if the directory has other files.
	return nil
}
