package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/layout"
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
	ctx, cancel := blob.WithStallTimeout(ctx, transferTimeout)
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

// Purge deletes the old and orphaned objects of a partition that this node leads. It needs the tier only
// if the partition is tiered. The view must be confirmed, because an earlier leader may have known more.
func (t *Tier) Purge(ctx context.Context, view *meta.View, shard record.Shard, generation uint64, partition record.Partition) error {
	topic, _ := view.Partition(partition)
	if view.TierID() == "" || topic == nil || !topic.Options.Tiered {
		return nil
	}
	l, err := t.listingLeader(shard, generation)
	if err != nil {
		return err
	}
	l.markErased(partition, false)
	return l.sweep(ctx, generation, partition, false)
}

// listingLeader is reachableLeader for a caller that relies on listings. A directory that is not mounted,
// or an old copy, would look clean.
func (t *Tier) listingLeader(shard record.Shard, generation uint64) (*leader, error) {
	l, err := t.reachableLeader(shard)
	if err != nil {
		return nil, err
	}
	return l, cmp.Or(l.confirm(), l.owner.checkMarked(shard, generation))
}
