package backup

import (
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

// isExpired reports whether a cluster's continuous backup can restore every time since a limit without a chain.
func isExpired(h head, all map[string]head, cluster string, limit time.Time) bool {
	if !h.Continuous || h.Updated.After(limit) {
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

// expire deletes the chains that no time within the retention needs, except those in use.
func expire(ctx context.Context, store blob.Store, cluster string, now time.Time, retention time.Duration, isInUse func(dir string, h head) bool) error {
	heads, err := readHeads(ctx, store)
	if err != nil {
		return err
	}
	staying, owner := maps.Clone(heads), newOwner(heads, cluster, now, retention)
	maps.DeleteFunc(staying, func(dir string, h head) bool {
		return owner.mayDelete(h) && isExpired(h, heads, cluster, now.Add(-retention)) && !isInUse(dir, h)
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
