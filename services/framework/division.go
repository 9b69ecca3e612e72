package framework

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/placement"
)

// A division decides which partitions an instance of a divided entity holds: those of its share, or all of them while
// something stands in the way. Within a session it only ever goes from all to the share.
type division struct {
	*env
	shared   *sharedLog
	holdings *holdings

	obstacle atomic.Pointer[string] // why the instance holds everything; nil once it does not
	settled  atomic.Bool            // the instance has had all that others wait for; see ready

	mu       sync.Mutex // guards all below, and orders the shares that the holder gets
	share    placement.Share
	assigned bool // the share comes from the group
}

// open creates the holder. It runs before the fold starts.
func (d *division) open(ctx context.Context, folded, end client.Offsets) {
	d.holdings.folder.seen.AdvanceTo(end)
	partitions := int32(len(end[d.definition.Topic]))
	for p := range partitions {
		if folded.Offset(d.definition.Topic, p) > 0 {
			d.share.Hold = append(d.share.Hold, p)
		}
	}
	d.holder.Store(placement.NewHolder(partitions, d.share.Hold))
	if obstacle := d.findObstacle(ctx); obstacle != nil {
		d.obstacle.Store(obstacle)
		d.apply()
		d.background.start(func() { d.outwait(ctx) })
	}
}

// awaitStart returns at once unless the instance needs all partitions, and has not folded them up to end yet.
func (d *division) awaitStart(ctx context.Context, end client.Offsets) error {
	err := d.holdings.folder.folded.Wait(ctx, func(at client.Offsets) (bool, error) { return !d.isWhole() || at.Includes(end), nil })
	d.holdings.warmUp(d.holder.Load().Copies().Loading, end)
	return err
}

// isWhole reports whether the instance holds all partitions whatever its share. d may be nil.
func (d *division) isWhole() bool { return d == nil || d.obstacle.Load() != nil }

// outwait gives up the partitions of others once nothing stands in the way.
func (d *division) outwait(ctx context.Context) {
	for pause := publishPeriod; d.isWhole(); {
		if sleep.For(ctx, pause) != nil {
			return
		}
		if d.obstacle.Store(d.findObstacle(ctx)); !d.needsHistory() { // The other obstacles cost requests, and last.
			pause = min(2*pause, 30*time.Second)
		}
	}
	d.apply()
	d.holdings.folder.folded.Advance(nil)
}

// findObstacle returns why the instance must hold everything, or nil. The reason is "" if it is routine, or is reported elsewhere.
func (d *division) findObstacle(ctx context.Context) *string {
	if d.needsHistory() {
		return new("")
	}
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	start, err := d.client.StartOffsets(ctx, d.definition.Topic)
	if err == nil {
		err = d.probeReplay(ctx, d.definition.Topic)
	}
	switch {
	case start.Events() > 0:
		return new("this instance holds all partitions, because the log no longer has their oldest events")
	case err != nil:
		return new("this instance holds all partitions until it can replay streams; check --http")
	}
	return nil
}

// probeReplay returns nil if the nodes replay the streams of a topic, which is then an event store.
func (e *env) probeReplay(ctx context.Context, topic string) error {
	return e.client.Stream(topic, "\x00").Replay(ctx, client.StreamReplay{Visit: func([]client.Record, int64) error { return nil }})
}

// needsHistory reports whether the checkpoints leave open what a migration has to correct. Only the causes of all
// streams can tell that.
func (d *division) needsHistory() bool {
	routes := d.shared.Routes()
	if d.shared.denied.Load() {
		return true
	}
	if !d.definition.hasRoutes() {
		return false
	}
	for p := range d.holder.Load().Partitions() {
		if c, _ := d.shared.Checkpoint(checkpoints.Track{Partition: p}); routes == nil || c.RoutesID != routes.ID || c.Moved {
			return true
		}
	}
	return false
}

// check asks for a new session if a term needs all partitions after all. d may be nil.
func (d *division) check() error {
	if !d.isWhole() && d.needsHistory() {
		return restart("it needs all partitions to compare the inputs with earlier decisions")
	}
	return nil
}

func (d *division) accept(share placement.Share) {
	d.mu.Lock()
	d.share, d.assigned = share, true
	d.mu.Unlock()
	d.apply()
}

func (d *division) apply() {
	d.mu.Lock()
	defer d.mu.Unlock()
	holder, share := d.holder.Load(), d.share
	if d.isWhole() || !d.assigned && len(holder.Copies().Warm) == int(holder.Partitions()) {
		share.Hold = placement.All(holder.Partitions())
	}
	holder.Accept(share)
	d.holdings.wake.raise()
	d.holdings.changed.raise()
}

// copies returns the state of the partitions, and whether the group has assigned any share yet.
func (d *division) copies() (_ placement.Copies, assigned bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.holder.Load().Copies(), d.assigned
}

// ready fails while a new instance loads partitions that others still have. It serves requests all the same, but
// a rolling deployment must not stop those others yet. d may be nil.
func (d *division) ready() error {
	if d == nil || d.settled.Load() {
		return nil
	}
	switch copies, assigned := d.copies(); {
	case len(copies.Warm) == int(d.holder.Load().Partitions()):
	case !assigned:
		return fmt.Errorf("%w: it has not joined its group yet", ErrNotReady)
	case copies.Last.Relieves && len(copies.Loading) > 0:
		return fmt.Errorf("%w: %s", ErrNotReady, d.holdings.describe(&copies))
	}
	d.settled.Store(true)
	return nil
}

// addTo adds the held partitions to a status. d may be nil.
func (d *division) addTo(status *Status) {
	if d == nil || d.holder.Load() == nil {
		return
	}
	copies, _ := d.copies()
	status.Held, status.HeldPartitions, status.Replayed = describePartitions(copies.Stored), len(copies.Stored), d.counts.replayed.Load()
	// An operator waits for this detail to go before removing the next instance, so no other may hide it.
	if detail := cmp.Or(d.holdings.describe(&copies), *cmp.Or(d.obstacle.Load(), new(""))); !strings.Contains(status.Detail, detail) {
		status.addDetail("%s", detail)
	}
}

// awaitShare waits until the instance knows its partitions and has loaded them. An instance with an empty disk is
// ready before that, and a check of its rows would cover nothing. d may be nil.
func (d *division) awaitShare(ctx context.Context) error {
	for d != nil && d.holder.Load() != nil {
		if copies, assigned := d.copies(); len(copies.Loading) == 0 && (assigned || len(copies.Stored) > 0) {
			break
		}
		if sleep.For(ctx, holdingsPoll) != nil {
			return fmt.Errorf("this instance is still loading its partitions: %w", context.Cause(ctx))
		}
	}
	return nil
}

// awaitLoaded waits until no copy is loading, for at most the given time if that is above 0.
func (d *division) awaitLoaded(ctx context.Context, limit time.Duration) {
	for start := time.Now(); limit == 0 || time.Since(start) < limit; {
		if copies, _ := d.copies(); len(copies.Warm) == len(copies.Last.Hold) || sleep.For(ctx, holdingsPoll) != nil {
			return
		}
	}
}
