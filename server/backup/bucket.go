package backup

import (
	"context"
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

// watchBucket runs on every node. It probes the bucket until that succeeds, and keeps checking its settings.
func (a *Archiver) watchBucket(ctx context.Context) {
	writable := false
	for pause := time.Duration(0); sleep.For(ctx, pause) == nil; {
		if pause, writable = bucketInterval, writable || a.probe(ctx, a.config.Store); !writable {
			pause = checkInterval
		}
		a.inspectBucket(ctx)
	}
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
