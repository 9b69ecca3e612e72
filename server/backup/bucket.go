package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
)

const (
	// bucketInterval is how often a node reads the bucket's settings.
	bucketInterval = time.Minute
	// bucketTimeout bounds one check, so that an outage of the store does not hold up a rolling restart.
	bucketTimeout = 5 * time.Second
)

// watchBucket runs on every node. Only one node uploads, so the others would not notice credentials that
// cannot write until a rolling restart had given them to all nodes.
func (a *Archiver) watchBucket(ctx context.Context) {
	writable := false
	for pause := time.Duration(0); sleep.For(ctx, pause) == nil; {
		if pause, writable = bucketInterval, writable || a.probeBucket(ctx); !writable {
			pause = checkInterval
		}
		a.inspectBucket(ctx)
	}
}

// probeBucket reports whether this node could store an object.
func (a *Archiver) probeBucket(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	key, problem := fmt.Sprint(".probe-", a.config.Node), ""
	err := a.config.Store.Put(ctx, key, []byte("A node is checking its credentials.\n"))
	if err == nil {
		_ = a.config.Store.Delete(ctx, key) // The backup works without deletions, and the expiry reports their failure.
	} else if blob.IsDenied(err) {
		problem = "the backup rejects this node's uploads: " + err.Error()
	}
	a.warn(&a.status.denial, problem)
	a.update(func(s *status) { s.doubt = problem })
	return err == nil
}

// inspectBucket accepts versioning, with which operators protect their backups on purpose.
func (a *Archiver) inspectBucket(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	switch found, err := blob.Inspect(ctx, a.config.Store); {
	case err != nil: // watchLocation reports an outage.
	case found.LosesObjects:
		a.warn(&a.status.hazard, "the backup is at risk: "+found.Hazard)
	default:
		a.warn(&a.status.hazard, "")
		a.warn(&a.status.unchecked, found.Unchecked)
	}
}
