package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
)

const (
	jobLocation = "location"
	// reminderFile is the blob.Reminder in the data directory. It is set while a topic is tiered.
	reminderFile = "tier-location"
	// retriesPerInterval is how often in a MarkInterval a node may check a location that fails.
	retriesPerInterval = 6
)

// errVacant is the result for an empty location that may replace one without slices.
var errVacant = errors.New("this node's --tier is empty, and replaces the cluster's once all nodes have it; otherwise check that its directory is mounted")

// A watcher checks that this node's location is the cluster's. Its fields belong to the goroutine of run.
type watcher struct {
	*Tier

	reminder *blob.Reminder
	probeKey string // Listings ignore it, because it begins with a dot.

	id        string // the TierID at the last check
	checkedAt time.Time
	failed    bool // the last check

	// The expensive checks are repeated only if there is a reason. These say which have succeeded since.
	checkedParents, foundSlices, probed bool
}

func newWatcher(t *Tier) *watcher {
	return &watcher{
		Tier: t, reminder: blob.OpenReminder(t.config.DataDir, reminderFile, t.config.Location),
		probeKey: fmt.Sprintf(".probe-%016x", rand.Uint64()),
	}
}

// run checks the location until Close. A foreign one stops a node that has just started, while its
// operator is still watching. Later it must not, because it would stop all nodes.
func (w *watcher) run() {
	pause := min(roundInterval, w.config.MarkInterval)
	if w.config.Store == nil {
		pause = w.config.MarkInterval / retriesPerInterval
	}
	for sleep.For(w.ctx, pause) == nil {
		view := w.config.View()
		if _, formed := w.config.Replication.Cluster(); !formed || !view.IsAtFloor() || w.config.Store == nil && view.TierID() == "" {
			continue
		}
		isNeeded := tieredTopic(view) != nil
		claims := view.TierID() == "" && isNeeded && w.config.Replication.Group(record.Metadata).Leader().Node == w.config.Node
		if claims || view.TierID() != w.id || w.isDue() {
			handicap, err := w.check(view.TierID(), claims)
			if w.checkedAt.IsZero() && (errors.Is(err, ErrForeign) || errors.Is(err, errNested)) {
				w.config.Fatal(err)
				return
			}
			w.publish(handicap, err, isNeeded)
		}
		if w.owner.checkTrusted() == nil {
			w.report("the data directory", w.reminder.Set(w.ctx, isNeeded))
		}
	}
}

func (w *watcher) isDue() bool {
	pause := w.config.MarkInterval
	if w.failed || w.suspicious.Load() {
		pause /= retriesPerInterval
	}
	return time.Since(w.checkedAt) >= pause
}

// publish lets the result of a check take effect.
func (w *watcher) publish(handicap replication.Handicap, err error, isNeeded bool) {
	w.owner.setTrusted(handicap == noHandicap && w.id != "")
	w.vacant.Store(errors.Is(err, errVacant))
	if errors.Is(err, errCatchingUp) {
		return
	}
	if w.config.Store != nil {
		w.report(jobLocation, err)
	}
	w.foundLocation.CompareAndSwap(false, err == nil)
	if !isNeeded || w.id == "" {
		handicap = noHandicap
	}
	previous := replication.Handicap(w.handicap.Swap(int64(handicap)))
	w.exchangeStates(w.ctx, false)
	w.checkedAt, w.failed = time.Now(), err != nil
	// A handicap counts from its second check. Until then, the other nodes find out whether they fare any better.
	w.config.Replication.SetHandicap(w.config.Node, min(previous, handicap))
	w.cache.recheckDamage()
}

// check may return an error without a handicap, for a problem that does not concern uploads and reads.
func (w *watcher) check(id string, claims bool) (replication.Handicap, error) {
	if w.suspicious.Swap(false) || id != w.id {
		w.id, w.probed = id, false
	}
	if err := w.checkClaim(claims); err != nil {
		w.foundSlices = w.foundSlices && !errors.Is(err, blob.ErrNotFound) && !errors.Is(err, ErrForeign)
		w.probed = false
		return cannotRead, err
	}
	if id != "" && !w.foundSlices {
		if err := w.checkNewestSlices(w.ctx, outdatedError); err != nil {
			return cannotRead, err
		}
		w.foundSlices = true
	}
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	handicap, err := w.probe(ctx)
	if handicap != noHandicap || id == "" {
		return handicap, err
	}
	return noHandicap, cmp.Or(err, w.settle(ctx, true))
}

// probe checks that this node can store and delete an object. Once the location is claimed, most nodes
// must also see the object.
func (w *watcher) probe(ctx context.Context) (replication.Handicap, error) {
	if w.probed {
		return noHandicap, nil
	}
	err := w.config.Store.Put(ctx, w.probeKey, w.markContent())
	if err != nil {
		return cannotWrite, fmt.Errorf("this node cannot store objects: %w", err)
	}
	if w.id != "" {
		err = w.confirmShared(ctx, w.probeKey, 0)
	}
	switch deleteErr := w.config.Store.Delete(ctx, w.probeKey); {
	case err != nil:
		w.foundSlices = false // The location may be a private copy, which is falling behind.
		return cannotWrite, err
	case deleteErr != nil:
		return noHandicap, fmt.Errorf("this node cannot delete objects: %w", deleteErr)
	}
	w.probed = true
	return noHandicap, nil
}

// checkClaim fails unless the location has the cluster's claim, or is unused while the cluster has none.
func (w *watcher) checkClaim(claims bool) error {
	if w.config.Store == nil {
		return errNoLocation
	}
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	if w.id != "" {
		err := CheckOwner(ctx, w.config.Store, w.id)
		if errors.Is(err, blob.ErrNotFound) {
			return w.replace(ctx, fmt.Errorf("%w; if the location is right, run 'stela tier adopt'", err))
		}
		return err
	}
	if err := w.checkUnused(ctx, claims); err != nil || !claims {
		return err
	}
	cluster, _ := w.config.Replication.Cluster()
	id, err := Claim(ctx, w.config.Store, cluster)
	if err == nil {
		err = w.confirmShared(ctx, ownersDir+id, 0)
	}
	if err != nil {
		return err
	}
	return w.config.Claim(ctx, id)
}

func (w *watcher) checkUnused(ctx context.Context, recheckParents bool) error {
	if recheckParents || !w.checkedParents {
		if err := CheckParents(ctx, w.config.Store); err != nil {
			return fmt.Errorf("--tier: %w", err)
		}
		w.checkedParents = true
	}
	cluster, _ := w.config.Replication.Cluster()
	_, err := CheckUnused(ctx, w.config.Store, cluster)
	return err
}

// replace repeats the claim of a cluster without slices in a new, empty location. It waits until no node has
// the old location, so that none can be uploading. If the location is not new, it returns the given error.
func (w *watcher) replace(ctx context.Context, unclaimed error) error {
	if w.reminder.IsSet() {
		return unclaimed
	}
	if newest, err := w.newestSlices(ctx); err != nil || len(newest) > 0 {
		return cmp.Or(err, unclaimed)
	}
	if err := w.checkUnused(ctx, false); err != nil {
		return fmt.Errorf("%w (%s)", unclaimed, err.Error()) // The node must keep running for a repair.
	}
	w.vacant.Store(true)
	states := w.exchangeStates(ctx, false)
	if slices.ContainsFunc(w.config.Replication.Roster().Voters(), func(node int32) bool { return !states[node].vacant }) {
		return errVacant
	}
	w.config.Logger.Info("the cluster has no slices, so this empty location becomes its tier")
	return PutOwner(ctx, w.config.Store, w.id)
}

// Doubt says why this node may have been started with a wrong location, or is "". A rolling restart must
// not go on meanwhile.
func (t *Tier) Doubt() string {
	if t.config.Store == nil || t.foundLocation.Load() || t.vacant.Load() || !t.config.View().IsAtFloor() {
		return ""
	}
	return "it has not found its tier with the newest slices, or cannot write there"
}
