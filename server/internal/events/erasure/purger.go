package erasure

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

const (
	// A round that rewrites segments is followed by a pause of minPurgePause. After burstRounds of
	// them, one starts every purgeInterval, so a steady flow of erasures shares ever larger rounds.
	minPurgePause = time.Second
	purgeInterval = 20 * time.Second
	burstRounds   = 16

	// checkInterval is how often a damaged segment is read in order to repair it.
	checkInterval = time.Minute

	// anySegment is the key in purger.changed that stands for all segments.
	anySegment = 0
)

var (
	errCatchingUp = errors.New("it is catching up")
	errHasBackup  = errors.New("it keeps its former data until it has rejoined the cluster")
)

// A purger carries out a shard's purge orders in this node's log.
type purger struct {
	*Config
	log     *log.Shard
	group   *replication.Group
	wake    signal
	process int64 // tells this start of the node from others
	quotes  quotes

	deletedLock chan struct{} // used as a mutex; that of shard 1 guards deleted in all purgers
	deleted     deletionMark

	mu      sync.Mutex             // guards the fields up to problem
	changed map[int64]record.Index // by segment: the newest entry that replaced events in it
	checked map[int64]time.Time    // by segment: when its damage was last looked at
	asked   bool                   // a leader has asked for a report since the start
	purged  record.Index           // the newest order that a round has completed since the start
	imports log.Imports            // before that round
	problem string                 // why the last round failed

	// The fields below belong to the goroutine.
	searched  searchHistory
	rewrote   bool      // the present round has replaced a file
	paidUntil time.Time // when the rounds so far would have ended at one per purgeInterval
}

// A searchHistory saves a round from searching the segments that have not changed since an earlier
// one.
type searchHistory struct {
	clean   map[int64]cleanSegment    // by number
	ignored map[record.Partition]bool // partitions that were no event stores, and were not looked at
	// The history is void once either of these counts has changed.
	restores uint64
	repairs  int64
}

// A cleanSegment had nothing to purge when an entry was applied.
type cleanSegment struct {
	applied record.Index
	spared  sparedOffsets
}

func (p *purger) noteChange(segment int64, entry record.Index) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.changed[segment] = max(p.changed[segment], entry)
}

// report returns how far this node has purged. A round counts only if it ran since the node
// started, and no entry was imported after it began.
func (p *purger) report() report {
	imports, installing := p.allImports()
	p.mu.Lock()
	defer p.mu.Unlock()
	r := report{token: p.process + imports.Backfills + imports.Repairs, problem: p.problem}
	switch {
	case installing:
		r.problem = errCatchingUp.Error()
	case imports.Repairing:
		r.problem = cmp.Or(r.problem, "it is repairing its log")
	case p.purged != 0 && imports == p.imports:
		r.purged = p.purged
	case !p.asked || p.problem == "": // After a failure, the next round is scheduled already.
		p.asked = true
		p.wake.send()
	}
	return r
}

// round reports whether nothing is left to do.
func (p *purger) round(ctx context.Context) bool {
	p.rewrote = false
	err := p.purge(ctx)
	p.mu.Lock()
	isNew := p.problem == ""
	if p.problem = ""; err != nil {
		p.problem = err.Error()
	}
	p.mu.Unlock()
	if err != nil && isNew && ctx.Err() == nil && !errors.Is(err, errCatchingUp) {
		p.Logger.Info("erased events cannot leave this node's log yet", "shard", p.Shard.ID(), "reason", err)
	}
	if p.rewrote {
		p.paidUntil = time.Now().Add(max(time.Until(p.paidUntil), 0) + purgeInterval)
		_ = sleep.For(ctx, max(minPurgePause, time.Until(p.paidUntil)-burstRounds*purgeInterval)) // The caller checks the context.
	}
	return err == nil
}

func (p *purger) purge(ctx context.Context) error {
	restores := p.Shard.Restores()
	imports, _ := p.allImports()
	imports.Repairing = false // If that repair imports anything, it changes the count.
	orders, newest, err := p.readOrders()
	if err != nil || len(orders) == 0 {
		return err
	}
	if due, err := p.isDue(newest.Index, imports); err != nil || !due {
		return err
	}
	if !p.isSettled(restores) || p.Shard.Applied() < newest.Index {
		return errCatchingUp
	}
	ordered := map[record.Partition]bool{}
	valid := p.searched.clean != nil && p.searched.restores == restores && p.searched.repairs == imports.Repairs
	for _, o := range orders {
		ordered[o.Partition] = true
		valid = valid && !p.searched.ignored[o.Partition]
	}
	if !valid {
		p.searched = searchHistory{map[int64]cleanSegment{}, map[record.Partition]bool{}, restores, imports.Repairs}
	}
	if err := p.purgeSegments(ctx, ordered, newest.Term); err != nil {
		return err
	}
	if err := p.purgeDeleted(ctx); err != nil {
		return err
	}
	if err := p.forgetCold(ctx, orders); err != nil {
		return err
	}
	if err := p.quotes.await(ctx); err != nil {
		return err
	}
	if has, err := p.Replication.HasBackup(); err != nil || has {
		return cmp.Or(err, errHasBackup)
	}
	if err := p.log.FinishPurging(uint64(newest.Index)); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.purged, p.imports = newest.Index, imports
	return nil
}

// forgetCold ends this node's use of the cold batches that new orders cover. It leaves out the completed ones,
// because the uploads of their partitions may hang in an outage that does not concern this erasure.
func (p *purger) forgetCold(ctx context.Context, orders []layout.PurgeOrder) error {
	mark, err := p.log.PurgeMark()
	if err != nil {
		return err
	}
	isNew := map[record.Partition]bool{}
	for _, o := range orders {
		isNew[o.Partition] = uint64(o.Index) > mark
	}
	return p.Tier.Forget(ctx, func(id record.Partition) bool { return isNew[id] || p.View().IsDeleted(id) })
}

func (p *purger) readOrders() (all []layout.PurgeOrder, newest layout.PurgeOrder, err error) {
	if all, err = readRows(p.Config, kinds.RowPurgeOrder, layout.ParsePurgeOrder); len(all) > 0 {
		newest = slices.MaxFunc(all, func(a, b layout.PurgeOrder) int { return cmp.Compare(a.Index, b.Index) })
	}
	return all, newest, err
}

// IsPending reports whether an erasure is unfinished, or this node has yet to carry out a purge order.
// An order outlasts the erasures in a topic that is deleted.
func (e *Eraser) IsPending() (bool, error) {
	p := &e.purger
	erasures, err := readErasures(p.Config)
	orders, newest, orderErr := p.readOrders()
	mark, markErr := p.log.PurgeMark()
	return len(erasures) > 0 || len(orders) > 0 && mark != uint64(newest.Index), errors.Join(err, orderErr, markErr)
}

// isDue reports whether an order needs a round. One that was completed before the start needs
// another only if its erasure is still pending, which a leader's request for a report shows.
func (p *purger) isDue(order record.Index, imports log.Imports) (bool, error) {
	mark, err := p.log.PurgeMark()
	p.mu.Lock()
	defer p.mu.Unlock()
	return mark != uint64(order) || p.asked && (p.purged != order || p.imports != imports), err
}

// purgeSegments goes on after an error, so that one damaged segment does not keep the bytes in
// others.
func (p *purger) purgeSegments(ctx context.Context, ordered map[record.Partition]bool, term record.Term) (failure error) {
	p.mu.Lock()
	changed := maps.Clone(p.changed)
	p.mu.Unlock()
	clean := map[int64]cleanSegment{}
	segments := p.Log.Segments()
	// The known copies go first, because the search for others may take long.
	slices.SortStableFunc(segments, func(a, b log.SegmentInfo) int { return cmp.Compare(changed[b.Number], changed[a.Number]) })
	for _, segment := range segments {
		number := segment.Number
		last, ok := p.searched.clean[number]
		if ok && last.applied >= max(changed[number], changed[anySegment]) && last.spared.areUnchanged(p.Index, last.applied) {
			clean[number] = last
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		s := search{purger: p, ordered: ordered, term: term, applied: p.Shard.Applied(), spared: sparedOffsets{}, live: map[record.Partition]liveRun{}}
		if err := p.purgeSegment(ctx, number, &s); err != nil {
			failure = cmp.Or(failure, err)
		} else if segment.Sealed && !s.undecided {
			clean[number] = cleanSegment{s.applied, s.spared}
		}
	}
	p.searched.clean = clean
	if p.Shard.Restores() != p.searched.restores { // In a partial index, redacted runs may look unchanged.
		return errCatchingUp
	}
	return failure
}

func (p *purger) purgeSegment(ctx context.Context, number int64, s *search) error {
	plan, damage := p.plan(ctx, number, s.filter)
	if p.Shard.Restores() != p.searched.restores { // In a partial index, live runs look dead.
		return errCatchingUp
	}
	err := p.run(plan, s.deadSince)
	p.rewrote = p.rewrote || plan != nil && err == nil
	return cmp.Or(damage, err)
}

// plan is PlanPurge, and starts the repair of any damage so that a later round can succeed.
func (p *purger) plan(ctx context.Context, number int64, filter log.PurgeFilter) (*log.Purge, error) {
	plan, err := p.log.PlanPurge(number, filter)
	switch {
	case errors.Is(err, log.ErrPurgedDifferently):
		applied := p.Shard.Applied()
		err = errors.Join(err, p.group.PrepareDiscard(applied, min(applied, p.log.LastUpTo(number))))
	case log.IsDamage(err) && p.isCheckDue(number):
		err = errors.Join(err, p.repair(ctx, number))
	}
	return plan, err
}

// run carries out a plan, which may be nil, for batches that are dead from an entry on.
func (p *purger) run(plan *log.Purge, deadSince record.Index) error {
	if plan == nil {
		return nil
	}
	if err := p.group.PrepareDiscard(deadSince, plan.LastInRaftLog()); err != nil {
		return err
	}
	return plan.Run()
}

// isSettled reports whether the index has had the shard's whole state since Restores was read.
func (p *purger) isSettled(restores uint64) bool {
	return restores%2 == 0 && restores == p.Shard.Restores() && !p.group.IsInstalling() && p.group.Status().Role != replication.RoleStopped
}

// allImports sums up the imports of all data shards, since a round purges deleted topics in each.
func (p *purger) allImports() (sum log.Imports, installing bool) {
	for i := range record.Shard(p.Replication.Shards()) {
		// An installation counts its imports before it ends, so it is looked at first.
		installing = installing || p.Replication.Group(i+1).IsInstalling()
		imports := p.Log.Shard(i + 1).Imports()
		sum.Backfills += imports.Backfills
		sum.Repairs += imports.Repairs
		sum.Repairing = sum.Repairing || imports.Repairing
	}
	return sum, installing
}
