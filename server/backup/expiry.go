package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/blob"
)

// readHeads returns the heads of the chains by their directories. A chain whose head is damaged has a
// zero one, so that it is neither continued nor deleted.
func readHeads(ctx context.Context, store blob.Store) (map[string]head, error) {
	dirs, err := listChains(ctx, store)
	if err != nil {
		return nil, err
	}
	heads := map[string]head{}
	for _, dir := range dirs {
		var h head
		err := downloadJSON(ctx, store, dir, headKey, &h)
		if errors.Is(err, ErrDamaged) {
			var points []blob.Entry
			if points, err = store.List(ctx, dir+pointsDir); err == nil && len(points) == 0 {
				continue // Some vendors keep listing a directory that has become empty.
			}
		}
		if err != nil {
			return nil, err
		}
		heads[dir] = h
	}
	return heads, nil
}

// isExpired reports whether a cluster's continuous backup can restore every time since a limit without
// a chain of its own, or of one of the replaced clusters.
func isExpired(h head, all map[string]head, cluster string, limit time.Time, replaced ...string) bool {
	if !h.Continuous || h.Updated.After(limit) || h.Cluster != cluster && !slices.Contains(replaced, h.Cluster) {
		return false
	}
	if h.Newest == nil {
		return true
	}
	for _, later := range all {
		if later.Cluster == cluster && later.Continuous && later.Newest != nil &&
			later.First.After(h.First) && later.First.Before(limit) && !later.Newest.Time.Before(h.Newest.Time) {
			return true
		}
	}
	return false
}

// renewalMargin is how long an idle cluster may need to notice that its next chain is due.
const renewalMargin = time.Minute

// replacedClusters returns a cluster's ancestors that stopped uploading within the longer of the two retentions after
// the fork, and have been silent for that long. Even an idle cluster begins a new chain that often, so an ancestor
// that went on is in use beside this cluster, as production is beside a drill.
func replacedClusters(all map[string]head, cluster string, now time.Time, retention time.Duration) []string {
	own := withAncestors(all, cluster)
	return slices.DeleteFunc(slices.Clone(own.Ancestors), func(ancestor string) bool {
		for _, h := range all {
			if h.Cluster == ancestor && (h.mayBeInUse(now, retention) || h.Continuous && h.Updated.Sub(own.Forked) > h.longerRetention(retention)) {
				return true
			}
		}
		return false
	})
}

func (h *head) longerRetention(retention time.Duration) time.Duration {
	return max(retention, cmp.Or(h.Retention, DefaultRetention))
}

// mayBeInUse reports whether a chain is continuous, and too recent to show that its cluster has stopped uploading.
func (h *head) mayBeInUse(now time.Time, retention time.Duration) bool {
	return h.Continuous && now.Sub(h.Updated) < h.longerRetention(retention)+renewalMargin
}

// abandonedChains returns the continuous chains that will never expire: their cluster has stopped uploading, and
// this one has not replaced it. It returns none until this cluster has a restore point, since they may be its only backup.
func abandonedChains(all map[string]head, cluster string, now time.Time, retention time.Duration) []string {
	expiring, hasPoint := append(replacedClusters(all, cluster, now, retention), cluster), false
	for _, h := range all {
		hasPoint = hasPoint || h.Cluster == cluster && h.Continuous && h.Newest != nil
		if h.mayBeInUse(now, retention) {
			expiring = append(expiring, h.Cluster)
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(dir string) bool {
		h := all[dir]
		isDeleted := h.Newest == nil && !h.First.IsZero() // Only its erasures are left.
		return !hasPoint || !h.Continuous || isDeleted || slices.Contains(expiring, h.Cluster)
	})
}

// withAncestors returns a head of a cluster that names its ancestors, or a zero one. A node of an earlier release
// drops them from the heads that it writes.
func withAncestors(all map[string]head, cluster string) head {
	for _, h := range all {
		if h.Cluster == cluster && len(h.Ancestors) > 0 {
			return h
		}
	}
	return head{}
}

// expire deletes the chains that no time within the retention needs, except those in use.
func expire(ctx context.Context, store blob.Store, cluster string, now time.Time, retention time.Duration, isInUse func(dir string, h head) bool) error {
	heads, err := readHeads(ctx, store)
	if err != nil {
		return err
	}
	staying, replaced := maps.Clone(heads), replacedClusters(heads, cluster, now, retention)
	maps.DeleteFunc(staying, func(dir string, h head) bool {
		return isExpired(h, heads, cluster, now.Add(-retention), replaced...) && !isInUse(dir, h)
	})
	for _, dir := range slices.Sorted(maps.Keys(heads)) {
		if _, stays := staying[dir]; stays {
			continue
		}
		if err := deleteChain(ctx, store, dir, heads[dir], staying); err != nil {
			return err
		}
	}
	return nil
}

// erasureMargin covers the disagreement of the clocks that have named a chain and an erasure.
const erasureMargin = time.Minute

// areErasuresNeeded reports whether a chain that stays began before one of the erasures, and so may have the
// erased bytes. That includes the successor of their chain, which may have ended without recording them.
func areErasuresNeeded(erasures []blob.Entry, staying map[string]head) bool {
	for _, e := range erasures {
		stamp, _, _ := strings.Cut(e.Name, "-")
		at, err := time.Parse(timeLayout, stamp)
		for dir := range staying {
			if err == nil && !beganAfter(dir, at.Add(erasureMargin)) {
				return true
			}
		}
	}
	return false
}

// deleteChain first withdraws the points, so that no restore begins with what is left. It deletes the head
// last, so that an interrupted deletion is continued.
func deleteChain(ctx context.Context, store blob.Store, chain string, h head, staying map[string]head) error {
	if h.Newest != nil {
		h.Newest = nil
		if err := newUploads(ctx, store, chain).putAfterAll(headKey, h); err != nil {
			return err
		}
	}
	objects, err := listObjects(ctx, store, chain)
	if err == nil {
		err = unregister(ctx, store, chain, h, objects)
	}
	if err != nil {
		return err
	}
	dirs := slices.DeleteFunc(slices.Sorted(maps.Keys(objects)), func(dir string) bool { return dir == "" || dir == erasuresDir })
	if !areErasuresNeeded(objects[erasuresDir], staying) {
		dirs = append(dirs, erasuresDir, "")
	}
	for _, dir := range dirs { // The name of the points sorts before those of the shards.
		for _, e := range objects[dir] {
			if err := store.Delete(ctx, chain+dir+e.Name); err != nil {
				return err
			}
		}
	}
	return nil
}
