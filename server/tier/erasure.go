package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/cleaner"
	"github.com/stela-db/stela/server/layout"
	"github.com/stela-db/stela/server/meta"
)

// reachableLeader fails at once during an outage, so that the erasures of local topics go on.
func (t *Tier) reachableLeader(shard record.Shard) (*leader, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if problem := t.problems[jobLocation]; problem != "" {
		return nil, errors.New("the tier's " + problem)
	}
	if l := t.leaders[shard]; l != nil {
		return l, nil
	}
	return nil, errNoLocation
}

// Redact replaces the slice of a cold run with one whose blocks have passed through redact, unless that
// counts no changes. It returns their sum.
func (t *Tier) Redact(ctx context.Context, shard record.Shard, generation uint64, run *index.Run, redact func([]byte) ([]byte, int, error)) (changes int, err error) {
	l, err := t.reachableLeader(shard)
	if err == nil { // The original must not find the successors of a copy.
		err = l.owner.checkUnshared(shard, generation)
	}
	if err != nil {
		return 0, err
	}
	old, err := t.slice(shard, run)
	if err != nil {
		return 0, err
	}
	successor := old
	successor.Nonce = successorNonce(old.Nonce)
	err = l.upload(ctx, generation, successor, func(ctx context.Context, b *builder) error {
		object, d, err := t.download(ctx, shard, &old)
		for i := 0; err == nil && i < len(d.lasts); i++ {
			batches, n, redactErr := redact(d.batches[i].in(object, 0))
			changes += n
			err = cmp.Or(redactErr, b.add(d.lasts[i], d.maxTimestamps[i], 0, batches, d.commands[i].in(object, 0)))
		}
		if changes == 0 {
			b.blocks = nil
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	return changes, nil
}

func (t *Tier) download(ctx context.Context, shard record.Shard, s *layout.Slice) ([]byte, *directory, error) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	object, err := t.config.Store.Get(ctx, Key(shard, s), nil)
	if err != nil {
		return nil, nil, err
	}
	t.downloaded.Add(int64(len(object)))
	d, err := checkFrom(s, object, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", Key(shard, s), err)
	}
	return object, d, nil
}

// Forget drops this node's cached blocks of some partitions, and waits for its running uploads of them. A
// deposed leader may still be uploading events that have been redacted since.
func (t *Tier) Forget(ctx context.Context, isChosen func(record.Partition) bool) error {
	t.cache.drop(func(p *piece) bool { return isChosen(p.source.slice.Partition) })
	t.mu.Lock()
	running := slices.Collect(maps.Values(t.uploads))
	t.mu.Unlock()
	for _, u := range running {
		if !isChosen(u.partition) {
			continue
		}
		select {
		case <-u.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Purge deletes the old and orphaned objects of a partition that this node leads. It also fails while a
// deleted event store has objects, since that may have had the same streams.
func (t *Tier) Purge(ctx context.Context, s cleaner.Shard, generation uint64, partition record.Partition) (err error) {
	view := t.config.View()
	if t.config.Store != nil { // An earlier leader may have known more.
		if view, err = s.ConfirmedView(ctx); err != nil {
			return err
		}
	}
	topic, _ := view.Partition(partition)
	tiered, deleted := topic != nil && topic.Options.Tiered, view.DeletedPartitions()
	if view.TierID() == "" || !tiered && (t.purgedDeletions.Load() == uint64(deleted) || t.config.Store == nil && tieredTopic(view) == nil) {
		return nil
	}
	l, err := t.reachableLeader(s.ID())
	if err == nil {
		err = cmp.Or(l.confirm(), l.owner.checkMarked(l.shard.ID(), generation)) // A directory that is not mounted, or an old copy, would look clean.
	}
	if err == nil && tiered {
		l.markErased(partition, false)
		err = l.sweep(ctx, generation, partition, false)
	}
	if err != nil || t.purgedDeletions.Load() == uint64(deleted) {
		return err
	}
	for i := range record.Shard(t.config.Replication.Shards()) {
		err = cmp.Or(err, t.checkDeletedGone(ctx, view, i+1))
	}
	if err == nil {
		t.purgedDeletions.Store(uint64(deleted))
	}
	return err
}

func (t *Tier) checkDeletedGone(ctx context.Context, view *meta.View, shard record.Shard) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	partitions, failure := t.listPartitions(ctx, shard)
	for _, partition := range partitions {
		if !view.IsDeleted(partition) {
			continue
		}
		entries, err := t.config.Store.List(ctx, partitionDir(shard, partition))
		if err != nil {
			return err
		}
		if slices.ContainsFunc(entries, func(e blob.Entry) bool { return strings.Contains(e.Name, eventsSuffix) }) {
			t.endGrace(ctx, shard, partition)
			failure = errors.New("the tier still has slices of a deleted event store")
		}
	}
	return failure
}
