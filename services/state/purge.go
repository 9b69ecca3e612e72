package state

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// NoteErasure records that the files may have data which the marker at a position has erased. The
// transaction that removes the rows must not come later.
func (t *Tx) NoteErasure(marker RecordPosition) { t.set(positionKey(spaceErasure, marker), nil) }

// Purge rewrites the files if erasures were noted, and reports whether it has. It then calls finish, and
// forgets those erasures unless that fails. An erasure that is noted meanwhile waits for the next call.
func (d *Database) Purge(ctx context.Context, finish func() error) (bool, error) {
	tx := d.Begin()
	var noted []string
	for key := range tx.scanSpace(spaceErasure) {
		noted = append(noted, string(key))
	}
	if tx.Discard(); len(noted) == 0 || tx.Err() != nil {
		return false, tx.Err()
	}
	if err := d.awaitReaders(ctx); err != nil {
		return false, err
	}
	if err := errors.Join(d.Compact(ctx), finish()); err != nil {
		return false, err
	}
	tx = d.Begin()
	for _, key := range noted {
		tx.delete([]byte(key))
	}
	return true, tx.Commit()
}

// RemoveCopies deletes the databases that rebuilds have left beside this one. No rebuild may be running.
func (d *Database) RemoveCopies() error {
	fs := d.config.FS
	if err := errors.Join(fs.RemoveAll(fs.PathJoin(d.config.Dir, nextName)), fs.RemoveAll(fs.PathJoin(d.config.Dir, oldName))); err != nil {
		return fmt.Errorf("remove the copies of state database %s: %w", d.path, err)
	}
	return nil
}

// Compact rewrites the files without the rows that were removed, unless an open transaction still sees them.
func (d *Database) Compact(ctx context.Context) error {
	d.filter.Wait() // Its snapshot would keep them.
	// Pebble rewrites only the tables that newer keys overlap, and these two span all of them.
	err := d.touch([]byte{lowestKey}, []byte{highestKey})
	// Pebble goes only as deep as the tables were at the start, but its own first compaction may move them further.
	levels := d.pebble.Metrics().Levels
	if err == nil {
		err = d.pebble.Compact(ctx, []byte{0}, []byte{0xff}, false)
	}
	if err == nil && levels[len(levels)-1].TablesSize == 0 {
		err = d.pebble.Compact(ctx, []byte{0}, []byte{0xff}, false)
	}
	if err == nil {
		err = d.replaceManifests(ctx)
	}
	if err != nil {
		return fmt.Errorf("compact state database %s: %w", d.path, err)
	}
	return nil
}

func (d *Database) touch(keys ...[]byte) error {
	tx := d.Begin()
	for _, key := range keys {
		tx.set(key, nil)
	}
	return tx.Commit()
}

// replaceManifests makes Pebble forget the first and last keys of deleted tables, which may be values of an index.
// Pebble starts a new manifest after as many changes as it has tables, and keeps one previous manifest.
func (d *Database) replaceManifests(ctx context.Context) error {
	var seen []string
	for range 4 * (d.pebble.Metrics().Total().TablesCount + 4) {
		names, err := d.config.FS.List(d.path)
		if err != nil {
			return err
		}
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "MANIFEST-") })
		if len(names) > 0 && !slices.Contains(seen, slices.Max(names)) {
			seen = append(seen, slices.Max(names))
		}
		if len(seen) > 2 {
			break
		}
		if err := errors.Join(context.Cause(ctx), d.touch([]byte{lowestKey}), d.pebble.Flush()); err != nil {
			return err
		}
	}
	return nil
}
