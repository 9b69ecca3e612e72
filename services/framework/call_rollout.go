package framework

import (
	"context"
	"maps"
	"slices"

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

// mustWait reports whether a call has to wait for the end of a rollout, and notes if it is unrecorded.
func (w *worker) mustWait(tx *state.Tx, stream string) bool {
	if !w.effect.ownIDs || !isUnrecorded(tx, stream, w.definition.firstNames.effect(deploy.Call, w.effect.Name)) {
		return false
	}
	w.unrecorded[stream] = true
	if !w.isWaiting && w.isContested() {
		w.isWaiting = true
		w.logger.Info("calls that no event records wait while another release may be running", "service", w.definition.Name, "effect", w.effect.Name)
	}
	return w.isWaiting
}

// publishUnrecorded tells the next release's plan about the unrecorded calls, which its fold may not derive. The count
// is stored under the first owned partition, so that the next owner replaces that of an instance that has died.
func (m *groupMember) publishUnrecorded(ctx context.Context) {
	var count int64
	for _, w := range m.workers {
		count += w.unrecordedCalls.Load()
	}
	var entries []checkpoints.Entry
	for _, partition := range slices.Sorted(maps.Keys(m.owner.term.Load().owned)) {
		if m.shared.UnrecordedIn(partition) != count {
			entries = append(entries, checkpoints.Entry{Partition: partition, Unrecorded: new(count)})
		}
		count = 0
	}
	if len(entries) > 0 {
		m.shared.publishProgress(ctx, entries)
	}
}
