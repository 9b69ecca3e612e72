package backup

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/stela-db/stela/internal/blob"
)

// unprobed is the doubt until the first probe has ended.
const unprobed = "the backup has not accepted an upload from it yet"

// probe reports whether this node could store an object. Only one node uploads, so without it the others
// would not notice a wrong setup until a rolling restart had given it to all nodes.
func (a *Archiver) probe(ctx context.Context, store blob.Store) bool {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	key, problem := fmt.Sprint(".probe-", a.config.Node), ""
	switch err := store.Put(ctx, key, []byte("A node is checking that it can write here.\n")); {
	case err == nil:
		_ = store.Delete(ctx, key) // The backup works without deletions, and the expiry reports their failure.
		a.noteDenial("")
		return true
	case ctx.Err() == nil && !isOutage(err):
		problem = "the backup rejects this node's uploads: " + err.Error()
	}
	a.noteDenial(problem)
	return false
}

// isOutage reports whether a failure is the store's own, which a restart of further nodes does not make worse.
func isOutage(err error) bool {
	return errors.Is(err, blob.ErrGaveUp) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

func (a *Archiver) noteDenial(problem string) {
	a.warn(&a.status.denial, problem)
	a.update(func(s *status) { s.doubt = problem })
}

// probeDirectory must follow a check of the mountGuard, so that it writes nothing to an empty mount point.
func (a *Archiver) probeDirectory(ctx context.Context) {
	switch guard := a.store.guard; {
	case guard == nil || a.probed:
	case ctx.Err() != nil: // A file system that hangs is an outage.
		a.noteDenial("")
	case guard.isDoubted():
		a.update(func(s *status) { s.doubt = "it has not found the backup in its directory" })
	case guard.knowsLabel() || a.config.Ready() == nil: // A node that is ready has peers that may know the label.
		a.probed = a.probe(ctx, guard.dir)
	default:
		a.update(func(s *status) { s.doubt = unprobed })
	}
}
