package framework

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
)

const (
	// backfillPage is the number of streams in progress. It leaves most of inputs.MaxActiveStreams to other inputs.
	backfillPage         = 128
	backfillReportPeriod = 10 * time.Second
	// newStreamsPeriod is the least time between two looks at the streams that folds have touched.
	newStreamsPeriod = 200 * time.Millisecond
	// maxBackfillBackoff is long because each retry scans all streams.
	maxBackfillBackoff = 5 * time.Minute
)

// A backfillLoop lets the owned streams take their backfills, and reports the progress.
type backfillLoop struct {
	*env
	shared *sharedLog
	queues *streamQueues

	counted atomic.Bool  // the current term has counted its streams
	pending atomic.Int64 // streams that have a backfill to take, including the failing ones
	failing atomic.Int64 // streams that have failed in the last scan or since

	mu      sync.Mutex      // guards touched
	touched map[string]bool // streams that an older instance may have created; nil while no term runs
}

// touch notes the streams of folded records.
func (l *backfillLoop) touch(records []client.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := 0; i < len(records) && l.touched != nil; i++ {
		if len(records[i].Key) > 0 && !l.touched[string(records[i].Key)] {
			l.touched[string(records[i].Key)] = true
		}
	}
}

func (l *backfillLoop) swapTouched(next map[string]bool) (former map[string]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	former, l.touched = l.touched, next
	return former
}

// run works on the streams of a term until ctx ends. An error ends the session.
func (l *backfillLoop) run(ctx context.Context, t *term) {
	l.failing.Store(0)
	l.swapTouched(map[string]bool{})
	defer l.swapTouched(nil)
	defer l.counted.Store(false)
	err := l.scan(ctx, t)
	for backoff, scanned := time.Second, l.now(); err == nil && sleep.For(ctx, newStreamsPeriod) == nil; {
		if l.failing.Load() > 0 && l.now().Sub(scanned).Abs() >= backoff {
			err = l.scan(ctx, t)
			backoff, scanned = min(2*backoff, maxBackfillBackoff), l.now()
		} else {
			err = l.takeTouched(ctx, t)
		}
	}
	if err != nil && ctx.Err() == nil {
		l.fail(err)
	}
}

// scan counts the streams with a pending backfill, and then lets them take it.
func (l *backfillLoop) scan(ctx context.Context, t *term) error {
	var total int64
	if err := l.forPages(ctx, t, func(page []*Input) { total += int64(len(page)) }); err != nil {
		return err
	}
	l.pending.Store(total)
	var failed int64
	if total > 0 {
		l.counted.Store(true)
		logger, reported := l.logger.With("service", l.definition.Name, "backfills", l.names()), l.now()
		logger.Info("backfill started", "streams", total)
		err := l.forPages(ctx, t, func(page []*Input) {
			failures := l.take(ctx, page)
			failed += failures
			l.failing.Store(max(failed, l.failing.Load()))
			// Inputs and older instances change the number meanwhile, so only the end of the scan proves that none is left.
			l.pending.Store(max(1, failed, l.pending.Load()-int64(len(page))+failures))
			if l.now().Sub(reported) >= backfillReportPeriod {
				reported = l.now()
				logger.Info("backfill in progress", "remaining", l.pending.Load(), "streams", total)
			}
		})
		switch {
		case err != nil:
			return err
		case failed > 0:
			logger.Warn("backfill failed in some streams, and is retried", "failed", failed, "streams", total)
		default:
			logger.Info("backfill finished", "streams", total)
		}
	}
	if failed == 0 { // This precedes the status, which invites a release without the declaration.
		if err := l.recordFinished(ctx, t); err != nil {
			return err
		}
	}
	l.pending.Store(failed)
	l.failing.Store(failed)
	l.counted.Store(true)
	return nil
}

// recordFinished tells later releases that the backfills have finished in the owned partitions.
func (l *backfillLoop) recordFinished(ctx context.Context, t *term) error {
	var entries []checkpoints.Entry
	for _, name := range l.definition.declared.Backfills {
		for _, partition := range slices.Sorted(maps.Keys(t.owned)) {
			if !l.shared.HasFinished(name, partition) {
				entries = append(entries, checkpoints.Entry{Partition: partition, Backfill: &checkpoints.Backfill{Name: name}})
			}
		}
	}
	return l.shared.awaitPublished(ctx, entries)
}

// forPages visits the owned streams that have a pending backfill. It holds no snapshot while visit runs.
func (l *backfillLoop) forPages(ctx context.Context, t *term, visit func([]*Input)) error {
	const maxLookups = 64 * backfillPage // in one transaction
	for after, more := "", len(t.owned) > 0; more; {
		var page []*Input
		tx, lookups := l.core.database.Begin(), 0
		more = false
		for key := range versions.ScanAfter(tx, []string{l.definition.Topic}, []string{after}) {
			if more = len(page) == backfillPage || lookups == maxLookups; more {
				break
			}
			if after, lookups = key[len(key)-1], lookups+1; t.owns(after) {
				pending := l.core.pendingBackfills(tx, after)
				page = append(page, pending[:min(1, len(pending))]...)
			}
		}
		err := errors.Join(tx.Err(), context.Cause(ctx))
		if tx.Discard(); err != nil {
			return err
		}
		visit(page)
	}
	return context.Cause(ctx)
}

// takeTouched lets the streams that older instances have just created take their backfills.
func (l *backfillLoop) takeTouched(ctx context.Context, t *term) error {
	var found []*Input
	touched := l.swapTouched(map[string]bool{})
	tx := l.core.database.Begin()
	for _, stream := range slices.Sorted(maps.Keys(touched)) {
		if t.owns(stream) {
			pending := l.core.pendingBackfills(tx, stream)
			found = append(found, pending[:min(1, len(pending))]...)
		}
	}
	err := tx.Err()
	if tx.Discard(); err != nil {
		return err
	}
	// A stream that has failed before is among them if another instance has appended to it. The next scan corrects the counts.
	l.pending.Add(int64(len(found)))
	for page := range slices.Chunk(found, backfillPage) {
		if ctx.Err() != nil {
			break
		}
		failures := l.take(ctx, page)
		l.failing.Add(failures)
		l.pending.Add(failures - int64(len(page)))
	}
	return nil
}

// take submits the inputs of different streams, and returns how many have failed. The queue logs the reasons.
func (l *backfillLoop) take(ctx context.Context, page []*Input) (failed int64) {
	results := make(chan error, len(page))
	for _, in := range page {
		l.queues.enqueue(in.Stream, task{input: *in, callback: func(_ Result, err error) { results <- err }})
	}
	for range page {
		select {
		case err := <-results:
			if err != nil {
				failed++
			}
		case <-ctx.Done():
			return failed
		}
	}
	return failed
}

func (l *backfillLoop) names() string {
	return strings.Join(l.definition.declared.Backfills, ", ")
}

func (l *backfillLoop) addTo(status *Status) {
	if !l.counted.Load() {
		return
	}
	status.PendingBackfills, status.FailingBackfills = l.pending.Load(), l.failing.Load()
	switch {
	case status.FailingBackfills > 0:
		status.addDetail("backfill %s fails in %d of %d remaining streams and is retried; the service's log or its parked events say why",
			l.names(), status.FailingBackfills, status.PendingBackfills)
	case status.PendingBackfills > 0:
		status.addDetail("backfill %s has %d remaining streams", l.names(), status.PendingBackfills)
	}
}
