package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/blob"
)

// A clusterChains is the chains of one cluster, the oldest first. It is not empty.
type clusterChains []Chain

// byCluster groups chains by the IDs of their clusters.
func byCluster(chains []Chain) map[string]clusterChains {
	clusters := map[string]clusterChains{}
	for _, c := range chains {
		clusters[c.Cluster] = append(clusters[c.Cluster], c)
	}
	return clusters
}

// findAncestors returns the clusters in a store from which restores and recoveries have led to the cluster of a head.
// A cluster's first chain records them, because the restored points that identify them are deleted with their chains.
func findAncestors(ctx context.Context, store blob.Store, h head) ([]string, error) {
	if len(h.Lineage) == 0 && len(h.Former) == 0 {
		return nil, nil
	}
	chains, err := List(ctx, store)
	if err != nil {
		return nil, err
	}
	// A restore without a recorded point could be of any cluster that had begun by then.
	known := min(len(h.Lineage), len(h.Origins))
	own := clusterChains{{lineage: h.Lineage[:known], origins: h.Origins, former: h.Former}}
	var ancestors []string
	for _, other := range byCluster(chains) {
		if own.cameFrom(other) {
			for _, c := range other {
				ancestors = append(append(ancestors, c.Cluster), c.ancestors...)
			}
		}
	}
	slices.Sort(ancestors)
	return slices.Compact(ancestors), nil
}

// checkUnambiguous fails if the operator may mean another cluster than the chosen one, of those that had
// used the store by a time. That is not so if one came from the other and took over from it, or if the
// chosen one has replaced an earlier restore of their common ancestor.
func checkUnambiguous(chains []Chain, chosen *Chain, point, at time.Time) error {
	const around = 5 * time.Minute
	clusters := byCluster(chains)
	own := clusters[chosen.Cluster]
	first, _ := own.period()
	for _, c := range slices.Backward(chains) {
		isLater := !at.IsZero() && (len(c.Points) == 0 || c.Points[0].After(at))
		if c.Cluster == chosen.Cluster || c.Cluster == "" || c.Expired || isLater {
			continue
		}
		other := clusters[c.Cluster]
		from, to := other.period()
		ranBeside := from.Before(point) && to.After(first) && to.After(point.Add(-around))
		isReplaced := to.Before(first) && c.Name < own[0].Name && shareAncestor(clusters, own, other)
		if ranBeside || !isReplaced && !own.cameFrom(other) && !other.cameFrom(own) {
			return fmt.Errorf("the clusters %s and %s were both backed up there; add the name of a chain from 'stela backup list' to the location, such as %s or %s; "+
				"if you have abandoned one of them, delete its chains with 'stela backup forget LOCATION/CHAIN --delete'",
				chosen.Cluster, c.Cluster, own.offer(at), other.offer(at))
		}
	}
	return nil
}

func shareAncestor(clusters map[string]clusterChains, a, b clusterChains) bool {
	for _, ancestor := range clusters {
		if a.cameFrom(ancestor) && b.cameFrom(ancestor) {
			return true
		}
	}
	return slices.ContainsFunc(a, func(c Chain) bool { return slices.ContainsFunc(c.ancestors, b.hasRecorded) })
}

// hasRecorded reports whether a cluster is a recorded ancestor of this one. Its chains may have expired.
func (chains clusterChains) hasRecorded(ancestor string) bool {
	return slices.ContainsFunc(chains, func(c Chain) bool { return slices.Contains(c.ancestors, ancestor) })
}

// newest returns the last point.
func (chains clusterChains) newest() (chain *Chain, at time.Time) {
	for i, c := range chains {
		if n := len(c.Points); n > 0 && !c.Points[n-1].Before(at) {
			chain, at = &chains[i], c.Points[n-1]
		}
	}
	return chain, at
}

// period returns the times of the first and the last point.
func (chains clusterChains) period() (first, last time.Time) {
	for _, c := range chains {
		if len(c.Points) == 0 {
			continue
		}
		if first.IsZero() || c.Points[0].Before(first) {
			first = c.Points[0]
		}
		if end := c.Points[len(c.Points)-1]; end.After(last) {
			last = end
		}
	}
	return first, last
}

// cameFrom reports whether a recovery of another cluster, or a restore of one of its points, led to this one.
func (chains clusterChains) cameFrom(ancestor clusterChains) bool {
	c, id := chains[len(chains)-1], ancestor[0].Cluster
	return chains.hasRecorded(id) || slices.Contains(c.former, id) || slices.ContainsFunc(ancestor, func(a Chain) bool {
		step := len(a.lineage)
		return step < len(c.lineage) && slices.Equal(c.lineage[:step], a.lineage) && slices.ContainsFunc(a.Points, func(t time.Time) bool {
			if step >= len(c.origins) { // An earlier release has recorded only when the restore ran.
				return t.UnixMilli() <= c.lineage[step]
			}
			return t.UnixMilli() == c.origins[step]
		})
	})
}

// offer describes the chain that restores the cluster as of a time.
func (chains clusterChains) offer(at time.Time) string {
	c, point, err := choose(chains, at)
	if err != nil {
		return "/" + chains[len(chains)-1].Name + " (unfinished)"
	}
	return fmt.Sprintf("/%s (%d KiB, until %s)", c.Name, c.Bytes>>10, FormatTime(point))
}
