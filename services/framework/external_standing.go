package framework

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/services/framework/internal/external"
)

// An externalStanding says what a read model in PostgreSQL means for its program. It outlasts the
// sessions, which end with each outage. Other services never change it.
type externalStanding struct {
	// caughtUp says that the read model has caught up once.
	caughtUp atomic.Bool
	// excused says that it has caught up once or has met trouble in the database.
	excused atomic.Bool
	// cannotTakeOver says that the last attempt to take over the views has failed.
	cannotTakeOver atomic.Bool
	// checkpoint has the offsets and the parked count that the database has reported last. It is nil before the first.
	checkpoint atomic.Pointer[external.Checkpoint]
	// views is what the database has said last. Until it responds, FoldedAt is the start of the process.
	views      atomic.Pointer[external.Views]
	refreshing sync.Mutex // guards writes of views, so that an earlier result cannot replace a later one
}

func newExternalStanding() *externalStanding {
	e := &externalStanding{}
	e.views.Store(&external.Views{FoldedAt: time.Now()})
	return e
}

// refresh asks the database which version has the views.
func (e *externalStanding) refresh(ctx context.Context, database external.Store) error {
	e.refreshing.Lock()
	defer e.refreshing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, externalTimeout)
	defer cancel()
	views, err := database.Views(ctx, *e.views.Load())
	if err == nil {
		e.views.Store(&views)
	}
	return err
}

// ready returns an error while a rollout must not stop the instances that keep the views current.
func (e *externalStanding) ready() error {
	if e.views.Load().HeldByOlder {
		return fmt.Errorf("%w: an older version has the views, and must keep running", ErrNotReady)
	}
	return nil
}

// isExcused reports whether the program may be ready although this component is not.
func (e *externalStanding) isExcused() bool { return e.excused.Load() && e.ready() == nil }

// unfoldedFor returns for how long the views are not known to have been folded.
func (e *externalStanding) unfoldedFor() time.Duration {
	return max(0, time.Since(e.views.Load().FoldedAt))
}

// parked returns the last known number of parked events.
func (e *externalStanding) parked() int64 {
	if at := e.checkpoint.Load(); at != nil {
		return at.Parked
	}
	return 0
}

// addTo adds the figures that the status also has between two sessions.
func (e *externalStanding) addTo(status *Status) {
	status.Parked = e.parked()
	age := e.unfoldedFor()
	status.UnfoldedViewSeconds = age.Seconds()
	if age >= external.GoneAfter {
		status.addDetail("as far as this one knows, no instance has folded the views for %.0f s", age.Seconds())
	}
}
