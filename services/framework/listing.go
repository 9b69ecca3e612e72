package framework

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/oncall"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

const (
	// maxListed bounds the rows of each list in a listing.
	maxListed = 25
	// listTimeout bounds the reads for one listing. The next attempt continues where they have ended.
	listTimeout = 5 * time.Second
	// A listingWriter pauses for listPauseFactor times as long as it has worked, but at most for maxListPause. A service
	// that rejects inputs all the time would otherwise keep it busy.
	listPauseFactor = 10
	maxListPause    = 30 * time.Second
	// rejectedPeriod is how long a listing may keep a rejected input that an erasure has removed.
	rejectedPeriod = time.Minute
)

// A listingWriter keeps the instance's checkpoints.Listing current. It has a goroutine of its own, so that its scans and
// reads do not delay the announcer's sign of life.
type listingWriter struct {
	*env
	shared *sharedLog
	owner  *ownership
	store  store
	names  func(context.Context) ([]oncall.Name, error)
	ready  *atomic.Bool // of the session

	condition atomic.Pointer[checkpoints.Condition] // the last one that the announcer has seen
	listed    atomic.Pointer[listedState]           // nil while the log has no current listing

	// The goroutine of list owns all below.
	items      listedItems
	written    checkpoints.Listing
	basis      listingBasis // of written
	refreshed  time.Time
	pausedTo   time.Time
	rejected   []state.RejectedInput // the newest first, and one more than is listed
	rejections int                   // the number of all rejected inputs
	scanned    time.Time             // when those two were read
}

// A listedState is what the instance's record says about its listing.
type listedState struct {
	offset int64 // of the listing's record
	// reached has the offsets below which the listing accounts for every input that this instance has rejected.
	reached client.Offsets
}

// A listingBasis changes when a listing has to change at once. Other changes, such as new timers, wait for
// announcePeriod.
type listingBasis struct {
	condition  checkpoints.Condition
	term       *term
	parked     int64
	rejections int64
}

// list writes the listing if it has changed. After a failure, a later call tries again.
func (l *listingWriter) list(ctx context.Context, id string) {
	condition, started := l.condition.Load(), time.Now()
	if condition == nil || !l.ready.Load() || l.shared.denied.Load() {
		return
	}
	// A rejection is counted before the tracker passes its input, so this order misses none.
	t := l.owner.term.Load()
	reached := t.processed()
	basis := listingBasis{*condition, t, l.core.lot.Changes(), l.core.rejections.Load()}
	// A call's first note may be written after its worker has counted the failure.
	lacksNotes := len(l.written.Calls) < min(condition.FailingCalls, maxListed)
	if basis != l.basis || lacksNotes || started.Sub(l.refreshed) >= announcePeriod {
		if started.Before(l.pausedTo) {
			return
		}
		err := l.refresh(ctx, id, basis)
		l.pausedTo = time.Now().Add(min(listPauseFactor*time.Since(started), maxListPause))
		if err != nil {
			l.logger.Debug("the console's lists are not current", "service", l.definition.Name, "error", err)
			// An outdated listing would say that nothing is wrong.
			l.listed.Store(nil)
			l.written, l.refreshed = checkpoints.Listing{}, time.Time{}
			return
		}
		l.basis, l.refreshed = basis, started
	}
	l.listed.Store(&listedState{l.listed.Load().offset, reached})
}

func (l *listingWriter) refresh(ctx context.Context, id string, basis listingBasis) error {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	next := checkpoints.Listing{Instance: id}
	if err := l.addPending(ctx, &next, basis); err != nil {
		return err
	}
	if err := l.addParked(ctx, &next); err != nil {
		return err
	}
	if err := l.addRejected(ctx, &next, basis); err != nil {
		return err
	}
	l.items.forgetUnused()
	if reflect.DeepEqual(next, l.written) {
		return nil
	}
	offset, err := l.write(ctx, &next)
	if err != nil {
		return err
	}
	l.written = next
	l.listed.Store(&listedState{offset: offset})
	return nil
}

// write returns the offset of the record. Unlike Producer.Produce, it returns as soon as ctx ends.
func (l *listingWriter) write(ctx context.Context, listing *checkpoints.Listing) (int64, error) {
	record, err := checkpoints.Entry{Listing: listing}.Record(l.definition.checkpointTopic())
	if err != nil {
		return 0, err
	}
	result := make(chan error, 1)
	l.shared.producer.ProduceAsync(ctx, record, func(_ *client.Record, err error) { result <- err })
	select {
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	case err := <-result:
		return record.Offset, err
	}
}

// addPending adds the failing calls and the earliest timers of the instance's own streams.
func (l *listingWriter) addPending(ctx context.Context, to *checkpoints.Listing, basis listingBasis) error {
	names, err := l.names(ctx)
	if err != nil || len(basis.term.owned) == 0 {
		return err
	}
	tx := l.core.database.Begin()
	source := oncall.Source{Tx: tx, Has: basis.term.owns}
	var calls oncall.Page
	if basis.condition.FailingCalls > 0 { // The scan steps over the deleted rows of all calls that have ended.
		failing := oncall.Filter{State: string(outbox.Failing), Limit: maxListed}
		calls = oncall.First(source, names, oncall.Calls, failing, l.now())
	}
	timers := oncall.First(source, names, oncall.Timers, oncall.Filter{Limit: maxListed}, l.now())
	pending := slices.Concat(calls.Items, timers.Items)
	subjects := make([]subject, len(pending))
	for i := range pending {
		p := &pending[i]
		// The errors are those of notes, which quote no personal values.
		subjects[i] = subject{stream: p.Stream, cause: cmp.Or(p.HandlerError, p.Error), position: state.RecordPosition{
			Topic: l.definition.Topic, Partition: client.PartitionOf(p.Stream, basis.term.partitions),
			Offset: outbox.ProgressOf(tx, p.Stream, p.Key).Offset,
		}}
	}
	err = tx.Err()
	tx.Discard()
	if err != nil {
		return err
	}
	to.MoreTimers = timers.Next != ""
	for i := range pending {
		item, err := l.items.get(ctx, subjects[i])
		if err != nil {
			return err
		}
		p := &pending[i]
		item.Name, item.Key, item.State = p.Name, p.Key, p.State
		item.At = cmp.Or(p.Due, p.FailingSince)
		if i < len(calls.Items) {
			to.Calls = append(to.Calls, item)
		} else {
			to.Timers = append(to.Timers, item)
		}
	}
	return nil
}

// addParked prefers the records that hold up their streams to those that wait behind them.
func (l *listingWriter) addParked(ctx context.Context, to *checkpoints.Listing) error {
	if l.core.lot.IsEmpty() {
		return nil
	}
	report, err := l.store.parked(ctx, MaxParkedShown)
	if err != nil {
		return err
	}
	var first, behind []ParkedRecord
	for _, r := range report.Records {
		if r.Reason == behindReason {
			behind = append(behind, r)
		} else {
			first = append(first, r)
		}
	}
	for _, r := range slices.Concat(first, behind)[:min(len(report.Records), maxListed)] {
		item := checkpoints.Item{RecordPosition: r.RecordPosition, State: checkpoints.Behind}
		if r.Reason != behindReason {
			item, err = l.inputItem(ctx, subject{position: r.RecordPosition, cause: r.Reason})
		}
		if err != nil {
			return err
		}
		item.At = r.Time
		to.Parked = append(to.Parked, item)
	}
	return nil
}

func (l *listingWriter) addRejected(ctx context.Context, to *checkpoints.Listing, basis listingBasis) error {
	if basis.rejections != l.basis.rejections || time.Since(l.scanned) >= rejectedPeriod {
		tx := l.core.database.Begin()
		l.rejected, l.rejections = tx.NewestRejected(maxListed + 1)
		err := tx.Err()
		tx.Discard()
		if err != nil {
			return err
		}
		l.scanned = time.Now()
	}
	to.RejectedCount = l.rejections
	for i, r := range l.rejected {
		if i == maxListed {
			to.RejectedUntil = r.At
			break
		}
		of := subject{position: r.End, stream: r.Key, cause: r.Reason}
		if r.Partition >= 0 {
			position := state.RecordPosition{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset}
			of = subject{position: position, cause: r.Reason}
		}
		item, err := l.inputItem(ctx, of)
		if err != nil {
			return err
		}
		item.At = r.At
		to.Rejected = append(to.Rejected, item)
	}
	return nil
}

// inputItem follows the rule of notes: a handler with keys may have put personal values into the cause, and the
// input's record would still open them after the person is forgotten.
func (l *listingWriter) inputItem(ctx context.Context, of subject) (checkpoints.Item, error) {
	withheld := l.definition.keys != nil
	if withheld {
		of.cause = ""
	}
	item, err := l.items.get(ctx, of)
	item.Withheld = withheld
	return item, err
}
