package framework

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/state"
)

// A release cannot know the key of an unrecorded call that another fold has derived, and would start that call again at a later
// event. Such calls therefore wait while another fold runs. Instances learn of it from the record of its release, and then
// keep announcing their folds to each other, until one side has been silent for rivalTimeout.
const rivalTimeout = 5 * publishPeriod

// announcement returns the entry that names this release's fold, if another one with one of its calls may be running.
func (l *sharedLog) announcement() []checkpoints.Entry {
	own := l.release.fold
	if !slices.ContainsFunc(own.Calls, func(call string) bool { return l.HasRival(own.ID, call, rivalTimeout) }) {
		return nil
	}
	return []checkpoints.Entry{{Running: &own}}
}

// firstAnnouncement also tells the check of the next release that this one records its calls and timers. Its
// description cannot say so, because an unchanged program must keep that of version 0.5.
func (l *sharedLog) firstAnnouncement() []checkpoints.Entry {
	if own, release := l.release.fold, l.release.Release; len(release.Calls)+len(release.Timers) > 0 && !l.HasAnnounced(own.ID) {
		return []checkpoints.Entry{{Running: &own}}
	}
	return l.announcement()
}

// announceFold publishes the announcements until ctx ends.
func (l *sharedLog) announceFold(ctx context.Context) error {
	return every(ctx, publishPeriod, func() error { return l.awaitPublished(ctx, l.announcement()) })
}

// isContested reports whether another fold with the worker's call may be running.
func (w *worker) isContested() bool {
	return w.shared.HasRival(w.release.fold.ID, w.definition.firstNames.of(deploy.Call, w.effect.Name), rivalTimeout)
}

// unrecordedCalls has a worker's owned streams whose calls no event records. Only the worker's goroutine uses the maps.
type unrecordedCalls struct {
	// A stream in waiting is also in all. One in unversioned is not, because its call is never sent.
	all, waiting, unversioned map[string]bool
	isWaiting                 bool // the calls wait for the end of a rollout

	// These have the sizes of the maps for other goroutines.
	allCount, waitingCount, unversionedCount atomic.Int64
}

func (u *unrecordedCalls) reset() {
	u.all, u.waiting, u.unversioned, u.isWaiting = map[string]bool{}, map[string]bool{}, map[string]bool{}, false
}

func (u *unrecordedCalls) forget(stream string) {
	delete(u.all, stream)
	delete(u.waiting, stream)
	delete(u.unversioned, stream)
}

func (u *unrecordedCalls) count() {
	u.allCount.Store(int64(len(u.all)))
	u.waitingCount.Store(int64(len(u.waiting)))
	u.unversionedCount.Store(int64(len(u.unversioned)))
}

const raiseVersionAdvice = "a fold or a condition has changed without a new version: raise SetStateVersion, and deploy again"

// addTo adds the calls that wait, which the backlog lacks, to a status.
func (u *unrecordedCalls) addTo(status *Status, effect string) {
	waiting, unversioned := u.waitingCount.Load(), u.unversionedCount.Load()
	status.PendingCalls += waiting + unversioned
	if unversioned > 0 {
		status.Detail += fmt.Sprintf("; %d calls of %s wait, because %s", unversioned, effect, raiseVersionAdvice)
	}
	if waiting > 0 {
		status.Detail += fmt.Sprintf("; %d calls of %s for past events wait until the other release has stopped", waiting, effect)
	}
	status.Detail = strings.TrimPrefix(status.Detail, "; ")
}

// mustWait reports whether a call has to wait, and notes if it is unrecorded. If only the code has changed, nothing
// has checked the release, and instances with an older state could give the call another key at any time.
func (w *worker) mustWait(tx *state.Tx, stream string) bool {
	if !w.effect.ownIDs {
		return false
	}
	u := &w.unrecorded
	switch unrecordedWriter(tx, stream, w.definition.firstNames.effect(deploy.Call, w.effect.Name)) {
	case "":
		return false
	case byOwnFold:
		if u.unversioned[stream] = true; w.failures.allows(raiseVersionAdvice) {
			w.logger.Warn("calls for past events wait", "service", w.definition.Name, "effect", w.effect.Name, "stream", stream, "reason", raiseVersionAdvice)
		}
		return true
	}
	u.all[stream] = true
	if u.isWaiting = u.isWaiting || w.isContested(); u.isWaiting {
		u.waiting[stream] = true
	}
	return u.isWaiting
}

// publishUnrecorded tells the next release's plan about the unrecorded calls, which its fold may not derive. The count
// is stored under the first owned partition, so that the next owner replaces that of an instance that has died.
func (g *groupMember) publishUnrecorded(ctx context.Context) {
	var count int64
	for _, w := range g.workers {
		count += w.unrecorded.allCount.Load()
	}
	var entries []checkpoints.Entry
	for _, partition := range slices.Sorted(maps.Keys(g.owner.term.Load().owned)) {
		if g.shared.UnrecordedIn(partition) != count {
			entries = append(entries, checkpoints.Entry{Partition: partition, Unrecorded: new(count)})
		}
		count = 0
	}
	if len(entries) > 0 {
		g.shared.publishProgress(ctx, entries)
	}
}
