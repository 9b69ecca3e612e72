package server

import (
	"errors"
	"fmt"

	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/recovery"
)

// ErrRevocationsUnknown is wrapped if a restore cannot tell which access was revoked after its point.
var ErrRevocationsUnknown = errors.New("the later revocations are unknown")

// readNewestAccess comes before the download, so that a restore which cannot repeat the revocations fails at once.
func (r *restorer) readNewestAccess() (err error) {
	if r.config.BorrowSlices { // An offline reader checks no access.
		return nil
	}
	r.newest, err = r.from.NewestAccess()
	switch {
	case err == nil:
		r.NewestPoint = r.newest.Point.Time
	case !errors.Is(err, backup.ErrDamaged):
		return err
	case !r.config.WithRevoked:
		return fmt.Errorf("%w: %w", ErrRevocationsUnknown, err)
	}
	return nil
}

// revokeLater takes away the access that was revoked after the point.
func (r *restorer) revokeLater(restored *recovery.Restored) error {
	if r.newest.Unrevoked == nil {
		return nil
	}
	rules := restored.View().Access()
	rows, revocations := rules.Revocations(r.newest.Unrevoked, r.newest.Point.OpenWithoutACL)
	left, err := rules.Apply(rows...)
	if err != nil {
		return err
	}
	// A cluster that has granted some access again and then revoked it looks like one that never had it.
	r.Revocations, r.KeptAccess = revocations, left.MissingFrom(r.newest.Granted)
	if r.config.WithRevoked || len(rows) == 0 {
		return nil
	}
	return restored.AlterAccess(rows)
}
