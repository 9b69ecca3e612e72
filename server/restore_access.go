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
	r.newest, r.newestRules, err = r.from.NewestAccess()
	switch {
	case err == nil:
		r.NewestPoint = r.newest.Time
	case !errors.Is(err, backup.ErrDamaged):
		return err
	case !r.config.WithRevoked:
		return fmt.Errorf("%w: %w", ErrRevocationsUnknown, err)
	}
	return nil
}

// revokeLater takes away the access that the backup's newest point does not grant.
func (r *restorer) revokeLater(restored *recovery.Restored) error {
	if r.newestRules == nil {
		return nil
	}
	rows, revocations := restored.View().Access().Revocations(r.newestRules, r.newest.OpenWithoutACL)
	if r.Revocations = revocations; r.config.WithRevoked || len(rows) == 0 {
		return nil
	}
	return restored.AlterAccess(rows)
}
