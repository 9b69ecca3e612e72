// Package private keeps data and secrets from the other users of a machine. Directories are created
// with mode 0700 and files with mode 0600, whatever the umask allows.
package private

import (
	"io/fs"
	"log/slog"
	"os"
	"slices"
)

// The modes of private directories and files.
const (
	DirMode  fs.FileMode = 0o700
	FileMode fs.FileMode = 0o600
)

// IsExposed reports whether the mode of a directory or regular file gives its group or other users
// any access. Pipes and devices, such as /dev/stdin, are never exposed.
func IsExposed(name string) bool {
	info, err := os.Stat(name)
	return err == nil && (info.IsDir() || info.Mode().IsRegular()) && info.Mode().Perm()&0o077 != 0
}

// AdoptEmpty makes an existing directory private if it is empty, as after mkdir or on a new volume.
// A directory with contents may have other uses, so it stays as it is.
func AdoptEmpty(dir string) {
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() || info.Mode()&fs.ModeSticky != 0 {
		return
	}
	entries, err := os.ReadDir(dir)
	if err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }) {
		_ = os.Chmod(dir, info.Mode().Perm()&DirMode) // If this fails, CheckDataDirectory warns.
	}
}

// CheckDataDirectory adopts an empty data directory, and logs a warning if other users can enter one.
func CheckDataDirectory(dir string, logger *slog.Logger) {
	if AdoptEmpty(dir); IsExposed(dir) {
		logger.Warn("other users of this machine have access to the data directory: restrict it with chmod 700", "directory", dir)
	}
}

// SecretWarning is the warning about an exposed file with a key, password or token.
const SecretWarning = "other users of this machine have access to a file with a secret: restrict it with chmod 600"
