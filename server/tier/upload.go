package tier

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// pacedFor is how long a slice that is ready may wait for the sake of the producers.
const pacedFor = 5 * time.Second

// errOutdated leaves runs that have changed during their upload to the next round.
var errOutdated = fmt.Errorf("the runs have changed meanwhile: %w", apierr.ErrNotLeader)

// An upload is a slice that is being built, stored or committed.
type upload struct {
	partition record.Partition
	done      chan struct{}
}

// A candidate is a partition with a slice to upload.
type candidate struct {
	*backlog

	partition record.Partition
}

// isLate reports whether catching up matters more than the producers' latency.
func (c candidate) isLate() bool {
	return c.crowded || c.isBehind || time.Since(c.readySince) >= pacedFor
}

// uploadRound gives the partitions turns of one slice each, until none has enough that is due.
func (l *leader) uploadRound(generation uint64) error {
	var works atomic.Bool // The upload that ended last has succeeded.
	for {
		candidates, failure := l.findCandidates()
		if len(candidates) == 0 {
			return failure
		}
		if err := l.confirm(); err != nil {
			return err
		}
		if err := cmp.Or(l.uploadEach(generation, candidates, &works), failure); err != nil {
			return err
		}
		l.report(l.job(jobUploads), nil) // Under load, the round may never end.
	}
}

// uploadEach uploads a slice of each candidate. Those that are late run beside the others while the node has
// memory to spare. That needs a success first, so that an outage does not tie up that memory.
func (l *leader) uploadEach(generation uint64, candidates []candidate, works *atomic.Bool) (failure error) {
	var extra errgroup.Group
	defer func() { failure = cmp.Or(failure, extra.Wait()) }()
	var lost atomic.Bool
	for _, c := range candidates {
		if now, leading := l.shard.Generation(); !leading || now != generation || l.ctx.Err() != nil {
			return apierr.ErrNotLeader
		}
		if lost.Load() {
			break
		}
		upload := func() error {
			err := l.uploadInTurn(generation, c)
			// One damaged partition must not hold up the others, but a lost location would fail for all.
			if works.Store(err == nil); err != nil && l.confirm() != nil {
				lost.Store(true)
			}
			return err
		}
		if works.Load() && c.isLate() && l.extraUploads.TryAcquire(1) {
			extra.Go(func() error { // ends with the upload
				defer l.extraUploads.Release(1)
				return upload()
			})
		} else {
			failure = cmp.Or(upload(), failure)
		}
	}
	return failure
}

// confirm brings the metadata up to date, and checks that this node has the cluster's location.
func (l *leader) confirm() error {
	if err := l.owner.checkTrusted(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(l.ctx, requestTimeout)
	defer cancel()
	view, err := l.shard.ConfirmedView(ctx)
	if err != nil {
		return err
	}
	return CheckOwner(ctx, l.config.Store, view.TierID())
}

func (l *leader) findCandidates() (candidates []candidate, failure error) {
	view, dueAt := l.config.View(), time.Time{}
	pressure := sync.OnceValue(func() log.Pressure { return l.config.Pressure(l.ctx) })
	maps.DeleteFunc(l.backlogs, func(p record.Partition, _ *backlog) bool { return view.IsDeleted(p) })
	for topic := range view.Topics() {
		for i := 0; topic.Options.Uploads && i < len(topic.Partitions); i++ {
			p := topic.Partitions[i]
			if p.Shard != l.shard.ID() {
				continue
			}
			b, err := l.ready(p.Partition, &topic.Options, pressure())
			if failure = cmp.Or(failure, err); b == nil {
				continue
			}
			if candidates = append(candidates, candidate{b, p.Partition}); dueAt.IsZero() || b.readySince.Before(dueAt) {
				dueAt = b.readySince
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dueAt = dueAt
	return candidates, failure
}

// uploadInTurn spreads a node's uploads out while they keep up. Partitions with even traffic become due
// together, and a burst of their slices would delay the producers.
func (l *leader) uploadInTurn(generation uint64, c candidate) error {
	if c.isLate() {
		return l.uploadDue(l.ctx, generation, c)
	}
	left := pacedFor - time.Since(c.readySince)
	ctx := blob.WithPace(l.ctx, left)
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-time.After(left):
	}
	return l.uploadDue(ctx, generation, c)
}

func (l *leader) uploadDue(ctx context.Context, generation uint64, c candidate) error {
	if topic, _ := l.config.View().Partition(c.partition); topic == nil || topic.Options != c.options {
		return errOutdated
	}
	// This precedes the reads, so a partition cannot be dropped without the flag and then get an object.
	if err := l.shard.SetInTier(ctx, generation, c.partition, true); err != nil {
		return err
	}
	slice := layout.Slice{Partition: c.partition, Nonce: rand.Uint64(), HasEvents: c.options.EventStore}
	first, err := l.config.Index.Runs(c.partition, c.start, 1, nil)
	if err != nil || len(first) == 0 {
		return cmp.Or(err, errOutdated)
	}
	slice.First = first[0].First
	err = l.upload(ctx, generation, slice, func(ctx context.Context, b *builder) error {
		b.object = slices.Grow(b.object, int(c.dueBytes+c.dueBytes/8))
		step, rested := time.Now(), 0
		return cleaner.EachRun(l.config.Index, c.partition, c.start, c.dueEnd, func(run *index.Run) (bool, error) {
			if len(b.object)-rested >= blob.StepBytes {
				blob.Rest(ctx, step)
				step, rested = time.Now(), len(b.object)
			}
			return true, cmp.Or(ctx.Err(), l.addRun(b, run))
		})
	})
	if err == nil {
		c.start, c.bytes, c.dueBytes = c.dueEnd, c.bytes-c.dueBytes, 0
	}
	return err
}

func (l *leader) addRun(b *builder, run *index.Run) (err error) {
	if run.IsCold() || run.Index > b.slice.Entry {
		return errOutdated
	}
	var commands []byte
	if b.slice.HasEvents {
		if commands, _, err = l.shard.ReadEventCommands(run); err != nil {
			return err
		}
	}
	batches, release, err := l.shard.ReadInOrder(run)
	if err != nil {
		return err
	}
	defer release()
	b.slice.Term = run.Term
	return b.add(run.Last, run.MaxTimestamp, run.Term.Epoch(), batches, commands)
}

// upload stores and commits a slice with the blocks that fill adds, if there are any.
func (l *leader) upload(ctx context.Context, generation uint64, slice layout.Slice, fill func(context.Context, *builder) error) error {
	key := Key(l.shard.ID(), &slice)
	defer l.beginUpload(key, slice.Partition)() // before the reads, so that an erasure waits for what they have seen
	slice.Entry = cmp.Or(slice.Entry, l.shard.Applied())

	buffer := l.buffers.Get().(*[]byte)
	b := builder{slice: slice, object: (*buffer)[:0]}
	defer func() {
		*buffer = b.object
		l.buffers.Put(buffer)
	}()
	if err := fill(ctx, &b); err != nil || len(b.blocks) == 0 {
		return err
	}
	b.finish()
	err := l.store(ctx, key, &b)
	if err == nil {
		err = l.shard.CommitSlice(ctx, generation, &b.slice)
	}
	if err == nil {
		run := b.slice.Run()
		if committed, readErr := l.slice(l.shard.ID(), &run); readErr != nil || committed.Nonce != slice.Nonce {
			err = errOutdated
		}
	}
	if err != nil {
		l.markDirty(slice.Partition, lateIntervals)
	}
	return err
}

func (t *Tier) beginUpload(key string, partition record.Partition) (end func()) {
	u := &upload{partition, make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.uploads[key] = u
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.uploads, key)
		close(u.done)
	}
}

func (t *Tier) store(ctx context.Context, key string, b *builder) error {
	if err := t.owner.checkTrusted(); err != nil {
		return err
	}
	ctx, cancel := blob.WithStallTimeout(ctx, transferTimeout)
	defer cancel()
	if err := t.config.Store.Put(ctx, key, b.object); err != nil {
		return err
	}
	t.uploaded.Add(int64(len(b.object)))
	return t.confirmShared(ctx, key, int64(len(b.object)-1))
}
