package state

import (
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/private"
)

// identityName is a file next to the database with the directory's identity.
const identityName = "identity"

// Identity returns a random id that is stored in the directory: it moves with the directory, and a new directory has
// another one. The first call creates it.
func Identity(config Config) (string, error) {
	config = config.withDefaults()
	path := config.FS.PathJoin(config.Dir, identityName)
	if file, err := config.FS.Open(path); err == nil {
		id, err := io.ReadAll(file)
		if err = errors.Join(err, file.Close()); err != nil {
			return "", fmt.Errorf("read %s: %w", path, err)
		}
		if len(id) > 0 { // otherwise a crash interrupted the write
			return string(id), nil
		}
	}
	if err := fsync.MkdirAll(config.FS, config.Dir, private.DirMode); err != nil {
		return "", err
	}
	file, err := config.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return "", fmt.Errorf("write %s: %w", path, err)
	}
	id := uuid.NewString()
	_, err = io.WriteString(file, id)
	if err = errors.Join(err, file.Sync(), file.Close(), fsync.Dir(config.FS, config.Dir)); err != nil {
		return "", fmt.Errorf("write %s: %w", path, err)
	}
	return id, nil
}
