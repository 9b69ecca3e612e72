package state

import (
	"context"
	"fmt"
	"strconv"
)

// space returns the key space that the database's version uses for rows, checkpoints or parked
// events. A release without versions does not see the spaces of a version other than 0, so after
// a rollback it folds the log again instead of misreading the rows.
func (t *Tx) space(space byte) byte {
	if t.versioned && (space == spaceDomain || space == spaceFolded || space == spaceParked) {
		return space - toUpper
	}
	return space
}

// loadVersion reads the version of the rows. It is 0 once a release without versions has folded.
func (d *Database) loadVersion() error {
	tx := d.Begin()
	defer tx.Discard()
	text, found := tx.get([]byte{spaceVersion})
	if !found || !tx.isEmpty(spaceFolded) {
		return tx.Err()
	}
	version, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return fmt.Errorf("read version of state database %s: %w", d.path, err)
	}
	d.version.Store(version)
	return tx.Err()
}

// Version returns the version of the rows, 0 unless SetVersion has set one.
func (d *Database) Version() int { return int(d.version.Load()) }

// SetVersion names the version of the fold that writes the rows. If the database has another one,
// it is reset as by Reset. No transaction may be open.
func (d *Database) SetVersion(version int) error {
	before := d.version.Swap(int64(version))
	if before == int64(version) {
		return nil
	}
	tx := d.Begin()
	used := !tx.isEmpty(spaceFolded) || !tx.isEmpty(spaceFolded-toUpper)
	tx.Discard()
	if !used {
		return d.Reset()
	}
	d.config.Logger.Info("the state has another version and is folded again from the log", "directory", d.path, "from", before, "to", version)
	return d.Discard()
}

// Discard is Reset, and also compacts the files, because the old rows may have personal data that
// the new ones leave out.
func (d *Database) Discard() error {
	if err := d.Reset(); err != nil {
		return err
	}
	return d.Compact(context.Background())
}
