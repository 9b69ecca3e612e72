package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/blob"
)

// A cluster deletes its own chains, and those of its ancestors that end at or before its fork. The fork is the state
// from which it was restored or recovered. A chain that goes on after the fork may be the only copy of its later
// records, and a cluster cannot tell whether it has replaced its ancestor or is merely a clone.

// renewalMargin is how long an idle cluster may need to notice that its next chain is due.
const renewalMargin = time.Minute

// An owner decides which chains of a location one cluster may delete.
type owner struct {
	cluster string
	own     head            // one of the cluster's heads that names its ancestors, or a zero one
	running map[string]bool // the clusters that may still be uploading
}

func newOwner(all map[string]head, cluster string, now time.Time, retention time.Duration) *owner {
	o := &owner{cluster: cluster, own: withAncestors(all, cluster), running: map[string]bool{}}
	for _, h := range all {
		if h.mayBeInUse(now, retention) {
			o.running[h.Cluster] = true
		}
	}
	return o
}

// withAncestors returns a head of a cluster that names its ancestors, or a zero one. A node of an earlier release
// drops the fields that it does not know from the heads that it writes, so the head with the most facts counts.
func withAncestors(all map[string]head, cluster string) (found head) {
	for _, h := range all {
		if h.Cluster == cluster && len(h.Ancestors) > 0 && len(h.Recovered) >= len(found.Recovered) {
			found = h
		}
	}
	return found
}

// mayBeInUse reports whether a chain is continuous, and too recent to show that its cluster has stopped uploading.
// Even an idle cluster begins a new chain once per retention.
func (h *head) mayBeInUse(now time.Time, retention time.Duration) bool {
	longer := max(retention, cmp.Or(h.Retention, DefaultRetention))
	return h.Continuous && now.Sub(h.Updated) < longer+renewalMargin
}

// mayDelete reports whether the cluster deletes a chain once it has expired.
func (o *owner) mayDelete(h head) bool {
	if h.Cluster == o.cluster {
		return true
	}
	if !slices.Contains(o.own.Ancestors, h.Cluster) || o.running[h.Cluster] {
		return false
	}
	return h.Newest == nil || h.Newest.Time.UnixMilli() <= o.forkFrom(h)
}

// forkFrom returns the last point that the cluster has inherited from the ancestor to which a chain belongs, in
// milliseconds. It returns 0 if that point is not recorded.
func (o *owner) forkFrom(h head) int64 {
	if slices.Contains(o.own.Former, h.Cluster) {
		return o.own.Recovered[h.Cluster]
	}
	if step := len(h.Lineage); step < len(o.own.Origins) {
		return o.own.Origins[step]
	}
	return 0
}

// findRecovered returns the value of head.Recovered. A recovery does not read the backup, and the recovered node may
// have lagged behind it. The cluster therefore compares the points with its log, which still has their entries when
// the first chain begins.
func (s *Source) findRecovered(ctx context.Context, all map[string]head) (map[string]int64, error) {
	recovered := map[string]int64{}
	for _, fork := range s.View().Lineage() {
		for _, h := range all {
			if h.Cluster != fork.RecoveredFrom || h.Newest == nil || h.Newest.Time.UnixMilli() > int64(fork.ID) {
				continue
			}
			inherited, err := s.hasEntries(ctx, h.Newest.Shards)
			if err != nil {
				return nil, err
			}
			if inherited {
				recovered[h.Cluster] = max(recovered[h.Cluster], h.Newest.Time.UnixMilli())
			}
		}
	}
	return recovered, nil
}

// abandonedChains returns the continuous chains that will never expire: their cluster has stopped uploading, and this
// one may not delete them. It returns none until this cluster has a restore point, since they may be its only backup.
func abandonedChains(all map[string]head, cluster string, now time.Time, retention time.Duration) []string {
	o, hasPoint := newOwner(all, cluster, now, retention), false
	for _, h := range all {
		hasPoint = hasPoint || h.Cluster == cluster && h.Continuous && h.Newest != nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(dir string) bool {
		h := all[dir]
		isDeleted := h.Newest == nil && !h.First.IsZero() // Only its erasures are left.
		return !hasPoint || !h.Continuous || isDeleted || o.running[h.Cluster] || o.mayDelete(h)
	})
}

// ListAbandoned returns the names of the chains that the cluster which has uploaded last calls abandoned. It returns
// none if that cluster has stopped too.
func ListAbandoned(ctx context.Context, store blob.Store, now time.Time) ([]string, error) {
	heads, err := readHeads(ctx, store)
	if err != nil {
		return nil, err
	}
	var last head
	for _, h := range heads {
		if h.mayBeInUse(now, 0) && h.Updated.After(last.Updated) {
			last = h
		}
	}
	var names []string
	for _, dir := range abandonedChains(heads, last.Cluster, now, last.Retention) {
		names = append(names, strings.TrimSuffix(dir, "/"))
	}
	return names, nil
}
