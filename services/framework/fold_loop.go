package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/progress"
)

// A folder folds the log into the local database. Its position never passes what is committed there.
type folder struct {
	*env
	topics *topicView
	touch  func([]client.Record) // gets the folded records before the position passes them

	folded *progress.Position
	// seen is as far as the log is known to reach. Only for a divided entity does it differ from folded.
	seen     *progress.Position
	catchUps catchUps
	unsynced atomic.Int64 // changes since the last sync
}

func newFolder(e *env, topics *topicView, at client.Offsets) *folder {
	f := &folder{env: e, topics: topics, folded: progress.NewPosition(at), catchUps: catchUps{turn: make(chan struct{}, 1)}}
	if f.seen = f.folded; e.definition.divided {
		f.seen = progress.NewPosition(at)
	}
	return f
}

// run folds new records until ctx ends.
func (f *folder) run(ctx context.Context, from client.Offsets) error {
	return f.topics.poll(ctx, from, maxFoldRecords, func(records []client.Record) error {
		if f.seen != f.folded {
			f.seen.Advance(records)
		}
		if err := f.core.Fold(records); err != nil {
			return err
		}
		f.touch(records)
		f.folded.Advance(records)
		f.counts.folded.Add(int64(len(records)))
		if f.unsynced.Add(int64(len(records))) >= syncRecords {
			return f.sync()
		}
		return nil
	})
}

func (f *folder) sync() error {
	f.unsynced.Store(0)
	return f.core.Database().Sync()
}

// runSync syncs the database every syncPeriod if something changed, until ctx ends.
func (f *folder) runSync(ctx context.Context) error {
	return every(ctx, syncPeriod, func() error {
		if f.unsynced.Load() == 0 {
			return nil
		}
		return f.sync()
	})
}

// catchUps lets all streams that wait for catchUp share one request.
type catchUps struct {
	started  atomic.Int64  // numbers the requests
	turn     chan struct{} // has an element while one runs, and guards finished
	finished int64         // the number of the last one that has succeeded
}

// catchUp waits until the state has every event that the service's topic has now.
func (f *folder) catchUp(ctx context.Context) error {
	c := &f.catchUps
	before := c.started.Load()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if c.finished > before {
		return nil
	}
	number := c.started.Add(1)
	end, err := f.topics.awaitEndOffsets(ctx, []string{f.definition.Topic}, nil)
	if err == nil {
		err = f.awaitOffsets(ctx, end)
	}
	if err == nil {
		c.finished = number
	}
	return err
}

// awaitOffsets waits until the partitions whose rows are in use have reached target.
func (f *folder) awaitOffsets(ctx context.Context, target client.Offsets) error {
	return f.folded.Wait(ctx, func(at client.Offsets) (bool, error) { return f.excuse(at).Includes(target), nil })
}

// awaitVersion waits until the stream was folded up to a version that another writer appended, and returns errConflict.
func (f *folder) awaitVersion(ctx context.Context, stream string, version int64) error {
	var end client.Offsets // of the topic after the conflict; asked for only if the wait is long
	isFolded := func(offsets client.Offsets) (bool, error) {
		folded, err := f.core.Version(stream)
		if err == nil && folded < version && end != nil && f.excuse(offsets).Includes(end) {
			err = fmt.Errorf("%s: %w: stream %q is at version %d and has %d events", f.definition.Name, errLostEvents, stream, version, folded+1)
		}
		return folded >= version, err
	}
	for {
		limited, cancel := context.WithTimeout(ctx, monitorInterval)
		err := f.folded.Wait(limited, isFolded)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return cmp.Or(err, errConflict)
		}
		if end == nil {
			limited, cancel := context.WithTimeout(ctx, monitorTimeout)
			end, _ = f.client.EndOffsets(limited, f.definition.Topic) // the monitor reports a log that does not respond
			cancel()
		}
	}
}
