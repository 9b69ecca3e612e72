package backup

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/stela-db/stela/log/record"
)

// beginChain returns a chain without a point. It continues the cluster's last chain if a restart or a
// failure has interrupted that one's first upload.
func (a *Archiver) beginChain(ctx context.Context) (*chain, error) {
	source := a.config.Source
	all, err := readHeads(ctx, a.store)
	if err != nil {
		return nil, err
	}
	heads := maps.Clone(all)
	maps.DeleteFunc(heads, func(_ string, h head) bool { return h.Cluster != source.cluster() || !h.Continuous })
	fresh := newChain(source, a.store, true)
	fresh.head.Retention = a.config.Retention
	if len(heads) == 0 {
		if fresh.head.Ancestors, err = findAncestors(ctx, a.store, fresh.head); err != nil {
			return nil, err
		}
		if fresh.head.Recovered, err = source.findRecovered(ctx, all); err != nil {
			return nil, err
		}
		return fresh, nil
	}
	dir := slices.Max(slices.Collect(maps.Keys(heads)))
	c := &chain{source: source, store: a.store, dir: dir, head: heads[dir], slices: sliceProgress{inherited: true}}
	resumes := c.head.First.IsZero() && !a.mayExpire(c)
	if resumes {
		resumes, err = a.findProgress(ctx, c)
	}
	switch {
	case err != nil && !errors.Is(err, ErrDamaged):
		return nil, err
	case resumes:
		return c, nil
	}
	earlier := withAncestors(heads, source.cluster())
	fresh.head.Ancestors, fresh.head.Recovered = earlier.Ancestors, earlier.Recovered
	return fresh, nil
}

// findProgress lets an unfinished chain continue at the first gap in each shard's entries, with new
// snapshots. It reports whether the cluster's history leads through all that the chain has.
func (a *Archiver) findProgress(ctx context.Context, c *chain) (bool, error) {
	objects, err := listObjects(ctx, a.store, c.dir)
	if err != nil {
		return false, err
	}
	c.shards, c.erasureObjects = make([]shardProgress, c.source.Replication.Shards()+1), len(listing{erasuresDir: objects[erasuresDir]}.keys())
	ends, reached := make([]ShardPoint, len(c.shards)), make([]ShardPoint, len(c.shards))
	for shard := range record.Shard(len(c.shards)) {
		progress := &c.shards[shard]
		for _, e := range objects[shardDir(shard)] { // They are sorted by their first entries.
			s, ok := parseSpan(e.Name)
			if !ok {
				continue
			}
			reached[shard].Index = max(reached[shard].Index, s.last, s.asOf)
			if s.first <= progress.Index+1 && s.last > progress.Index {
				progress.Index, progress.needsState = s.last, max(progress.needsState, s.asOf)
				c.bytes += e.Bytes - checksumBytes
			}
		}
		if err := extendToLastEntry(ctx, a.store, c.dir, shard, &ends[shard]); err != nil {
			return false, err
		}
		if ends[shard].Index == progress.Index {
			progress.Fingerprint = ends[shard].Fingerprint
		}
	}
	for _, entries := range [][]ShardPoint{ends, reached} {
		if same, err := c.source.hasEntries(ctx, entries); !same || err != nil {
			return false, err
		}
	}
	for shard := range c.shards { // The node has applied the entries by now, so its term is at least theirs.
		c.shards[shard].Term = c.source.Replication.Group(record.Shard(shard)).Status().Term
	}
	return true, nil
}
