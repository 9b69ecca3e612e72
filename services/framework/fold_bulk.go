package framework

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// A replay is folded in chunks of this size, which stay in the processor's cache.
const (
	chunkRecords = 1 << 10
	chunkBytes   = 2 << 20
)

var (
	// errNotInBulk says that a history has an event which only Core.Fold can deal with.
	errNotInBulk      = errors.New("an event has to be parked")
	errDatabaseFailed = errors.New("the database cannot be written")
)

// foldInBulk is Fold for a long history. It calls committed whenever the checkpoints have moved.
//
// It does not keep the records, so it cannot take back a fold that fails halfway. It then discards
// all since its last commit and returns errNotInBulk, and the caller goes on with Fold.
func (c *Core) foldInBulk(ctx context.Context, source Source, request client.ReplayRequest, committed func()) (events int64, err error) {
	c.foldMu.Lock()
	defer c.foldMu.Unlock()
	if c.openErr != nil || c.lot.Events() > 0 {
		return 0, cmp.Or(c.openErr, errNotInBulk)
	}
	bulk := c.database.BeginBulk()
	defer bulk.Discard()
	var grown int64
	return replayChunks(ctx, source, request, func(records []client.Record, bytes int, last bool) error {
		if !c.foldLanes(bulk, records) {
			return errNotInBulk
		}
		if grown += int64(bytes); !last && !bulk.IsFull(grown) {
			return nil
		}
		grown = 0
		err := bulk.Commit()
		if committed(); errors.Is(err, state.ErrRow) {
			return errNotInBulk
		}
		return err
	})
}

// foldLanes reports whether it has folded all records. The partitions of a single Partitioned topic
// share no rows, so they are folded in parallel.
func (c *Core) foldLanes(bulk *state.Bulk, records []client.Record) bool {
	topics, lanes := c.definition.foldedTopics(), map[*state.Tx][][]client.Record{}
	for run := range progress.PartitionRuns(records) {
		tx := bulk.Lane(0)
		if len(topics) == 1 && slices.Contains(c.definition.Partitioned, topics[0]) {
			tx = bulk.Lane(run[0].Partition)
		}
		lanes[tx] = append(lanes[tx], run)
	}
	var wait sync.WaitGroup
	var folded atomic.Int64
	for tx, runs := range lanes {
		wait.Go(func() {
			for _, run := range runs {
				if _, parked, err := c.foldInto(tx, run, nil); err != nil || parked != 0 {
					return
				}
				folded.Add(int64(len(run)))
			}
		})
	}
	wait.Wait()
	return folded.Load() == int64(len(records))
}

// replayChunks folds one chunk of a source while it reads the next, and returns the number of records.
func replayChunks(ctx context.Context, source Source, request client.ReplayRequest, fold func(records []client.Record, bytes int, last bool) error) (events int64, err error) {
	var filling, folding []client.Record
	var headers, foldingHeaders []client.Header // the memory of those records' headers
	var size int
	var wait sync.WaitGroup
	var foldErr error
	flush := func(bytes int, last bool) error {
		if wait.Wait(); foldErr != nil {
			return foldErr
		}
		filling, folding, size = folding[:0], filling, 0
		headers, foldingHeaders = foldingHeaders[:0], headers
		events += int64(len(folding))
		wait.Go(func() {
			foldErr = errDatabaseFailed // stays if Pebble ends this goroutine
			foldErr = fold(folding, bytes, last)
			clear(folding)
		})
		return nil
	}
	request.NewHeaders = func(count int) []client.Header {
		if len(headers)+count > cap(headers) {
			headers = make([]client.Header, 0, 2*cap(headers)+count)
		}
		headers = headers[:len(headers)+count]
		return headers[len(headers)-count:]
	}
	request.Visit = func(record client.Record) error {
		if filling, size = append(filling, record), size+len(record.Value); len(filling) < chunkRecords && size < chunkBytes {
			return nil
		}
		return flush(size, false)
	}
	if err = source.Replay(ctx, request); err == nil {
		err = flush(size, true)
	}
	wait.Wait()
	return events, cmp.Or(foldErr, err)
}

// minBacklog is the number of events from which a start folds in bulk.
const minBacklog = 8 * chunkRecords

// foldBacklog folds a long backlog at the start, and returns the offsets at which run has to go on.
// It gives up at any error, because run meets the same obstacle and knows how to report it.
func (f *folder) foldBacklog(ctx context.Context, from client.Offsets) client.Offsets {
	end, err := f.client.EndOffsets(ctx, f.definition.foldedTopics()...)
	if end = atCheckpoints(from, end); err != nil || end.Events()-from.Events() < minBacklog {
		return from
	}
	_, err = f.core.foldInBulk(ctx, f.client, client.ReplayRequest{From: from, To: end}, func() {
		tx := f.core.database.Begin()
		defer tx.Discard()
		reached := progress.Max(from, tx.Folded())
		f.counts.folded.Add(reached.Events() - from.Events())
		f.unsynced.Add(1)
		f.folded.AdvanceTo(reached)
		from = reached
	})
	if err != nil && ctx.Err() == nil {
		f.logger.Info("catching up in small steps", "service", f.definition.Name, "reason", err)
	}
	return from
}
