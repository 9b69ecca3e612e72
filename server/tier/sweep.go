package tier

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

const (
	// listingIntervals is after how many MarkIntervals a leader lists all its partitions again.
	listingIntervals = 120
	// lateIntervals is for how many it looks out for a Put that has failed and may still arrive.
	lateIntervals = 10
	// After a sweep has found orphans, the partition rests for restIntervals, or for a restDivisor-th of the
	// grace period if that is less. Retention removes one slice at a time, and each would cost two listings.
	restIntervals = 40
	restDivisor   = 24
)

// OnRemoval tells the shard's leader that rows of a partition's slices are being removed.
func (t *Tier) OnRemoval(shard record.Shard, partition record.Partition) {
	if l := t.leader(shard); l != nil {
		l.markDirty(partition, 0)
	}
}

func (l *leader) markDirty(partition record.Partition, intervals int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if until := time.Now().Add(time.Duration(intervals) * l.config.MarkInterval); until.After(l.dirty[partition]) {
		l.dirty[partition] = until
	}
}

func (l *leader) sweepRound(generation uint64) (failure error) {
	if alone := l.owner.checkAlone(l.shard.ID(), generation) == nil; !alone { // markRound reports the reason.
		return nil
	}
	if l.sweptIn != generation || time.Since(l.sweptAt) > listingIntervals*l.config.MarkInterval {
		partitions, err := l.listPartitions(l.ctx, l.shard.ID())
		if err != nil {
			return err
		}
		deleted, err := l.deletedInTier(l.config.View(), l.shard.ID()) // Their objects may be gone already.
		if err != nil {
			return err
		}
		for _, partition := range append(partitions, deleted...) {
			l.markDirty(partition, 0)
		}
		l.sweptIn, l.sweptAt = generation, time.Now()
		clear(l.resting)
	}
	isOver := func(_ record.Partition, until time.Time) bool { return !until.After(time.Now()) }
	for partition, at := range l.expiries {
		if isOver(partition, at) {
			delete(l.expiries, partition)
			l.markDirty(partition, 0)
		}
	}
	l.mu.Lock()
	dirty := slices.Collect(maps.Keys(l.dirty))
	maps.DeleteFunc(l.dirty, isOver)
	l.mu.Unlock()
	maps.DeleteFunc(l.resting, isOver)
	for _, partition := range dirty {
		if until, rests := l.resting[partition]; rests && l.hasGrace(partition) {
			l.sweepAfter(partition, time.Until(until))
		} else if err := cmp.Or(l.sweep(l.ctx, generation, partition, true), l.trackDeleted(generation, partition)); err != nil {
			delete(l.resting, partition)
			l.markDirty(partition, 0)
			failure = err
		}
	}
	return failure
}

func (t *Tier) listPartitions(ctx context.Context, shard record.Shard) (partitions []record.Partition, err error) {
	ctx, cancel := blob.WithStallTimeout(ctx, requestTimeout)
	defer cancel()
	names, err := listObjects(ctx, t.config.Store, shardDir(shard))
	for _, name := range names {
		if number, err := strconv.ParseUint(strings.TrimSuffix(name, "/"), 10, 32); err == nil {
			partitions = append(partitions, record.Partition(number))
		}
	}
	return partitions, err
}

// sweep deletes a partition's objects that no row names. Only sweepRound may ask for grace.
func (l *leader) sweep(ctx context.Context, generation uint64, partition record.Partition, withGrace bool) error {
	ctx, cancel := blob.WithStallTimeout(ctx, transferTimeout)
	defer cancel()
	orphans, err := l.findOrphans(ctx, generation, partition)
	if err == nil && withGrace && len(orphans) > 0 && l.hasGrace(partition) {
		l.resting[partition] = time.Now().Add(min(restIntervals*l.config.MarkInterval, l.config.Grace/restDivisor))
		orphans, err = l.spare(ctx, partition, orphans)
	}
	if err != nil || len(orphans) == 0 {
		return err
	}
	if slices.ContainsFunc(orphans, func(key string) bool { return strings.HasSuffix(key, eventsSuffix) }) {
		if err := l.outdateSnapshots(ctx, partition); err != nil {
			return err
		}
	}
	for _, key := range orphans {
		if err := l.owner.checkAlone(l.shard.ID(), generation); err != nil {
			return err
		}
		if err := l.config.Store.Delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func isSlice(key string) bool {
	ext := path.Ext(key)
	return ext == eventsSuffix || ext == recordsSuffix
}

// findOrphans needs no lease, because of the order of its steps. A commit after the listing shows that no
// later leader has uploaded any of the objects, and settles the uploads that had ended before it.
func (l *leader) findOrphans(ctx context.Context, generation uint64, partition record.Partition) ([]string, error) {
	dir := partitionDir(l.shard.ID(), partition)
	entries, err := l.config.Store.List(ctx, dir)
	if err != nil || len(entries) == 0 {
		return nil, err
	}
	orphans := map[string]bool{}
	for _, e := range entries {
		if _, _, isTombstone := parseTombstone(e.Name); isTombstone || isSlice(e.Name) || blob.IsPartial(e.Name) {
			orphans[dir+e.Name] = true
		}
	}
	l.mu.Lock()
	for key := range l.uploads {
		maps.DeleteFunc(orphans, func(found string, _ bool) bool { return found == key || blob.IsPartialOf(found, key) })
	}
	l.mu.Unlock()
	if err := l.shard.CommitIn(ctx, generation, record.AppendCommand(nil, kinds.CommandTierMarks, nil)); err != nil {
		return nil, err
	}
	if err := l.adoptSuccessors(ctx, generation, partition, entries); err != nil {
		return nil, err
	}
	err = layout.EachSlice(l.config.Index, l.shard.ID(), layout.SlicePrefix(partition), func(s *layout.Slice) error {
		delete(orphans, Key(l.shard.ID(), s))
		return nil
	})
	if now, leading := l.shard.Generation(); !leading || now != generation { // A follower may be replacing its rows.
		return nil, apierr.ErrNotLeader
	}
	return slices.Sorted(maps.Keys(orphans)), err
}

// outdateSnapshots makes sure that no node's newest snapshot names a removed slice of a partition, because
// a rebuild of its index would wait for the slice's versions forever.
func (l *leader) outdateSnapshots(ctx context.Context, partition record.Partition) error {
	_, _, entry, err := l.shard.LastLogStart(partition)
	if err != nil {
		return err
	}
	var request rpc.Writer
	request.Int(int64(l.shard.ID()))
	request.Int(int64(entry))
	nodes := l.config.Replication.Roster().Nodes()
	if err := l.ask(ctx, nodes, len(nodes), kinds.CallTierSnapshot, request, l.handleSnapshot); err != nil {
		return fmt.Errorf("old slices of events stay until all nodes have caught up: %w", err)
	}
	if !slices.Equal(nodes, l.config.Replication.Roster().Nodes()) { // The new node may have copied an older snapshot.
		return apierr.ErrNotLeader
	}
	return nil
}

func (t *Tier) handleSnapshot(_ context.Context, r *rpc.Reader, _ *rpc.Writer) (err error) {
	l, entry := t.leader(record.Shard(r.Int())), record.Index(r.Int())
	if l == nil {
		return fmt.Errorf("it is starting, or has no --tier: %w", apierr.ErrStorage)
	}
	group := t.config.Replication.Group(l.shard.ID())
	if group.SnapshotIndex() < entry && l.shard.Applied() >= entry {
		err = group.Snapshot()
	}
	if err == nil && group.SnapshotIndex() < entry {
		err = fmt.Errorf("it has not applied entry %d: %w", entry, apierr.ErrStorage)
	}
	return err
}
