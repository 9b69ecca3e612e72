package backup

import (
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// NewestAccess returns the newest point of the reader's cluster, or of the last cluster that has replaced
// it, with the users and ACLs of that point. The rules are nil if it is the reader's own point.
func (r *Reader) NewestAccess() (*Point, *access.Rules, error) {
	chain, at := r.newestPoint()
	if !at.After(r.Time) {
		return &r.Point, nil, nil
	}
	newest := &Reader{ctx: r.ctx, store: r.store, dir: chain.dir()}
	view, err := newest.readMetadata(at)
	if err != nil {
		return nil, nil, fmt.Errorf("read the users and ACLs of the newest point, %s: %w", FormatTime(at), err)
	}
	return &newest.Point, view.Access(), nil
}

// newestPoint follows the clusters that have replaced the point's. One that has run beside its predecessor
// was a drill or a clone, whose passwords and revocations do not concern the original.
func (r *Reader) newestPoint() (newest *Chain, at time.Time) {
	clusters := r.clusters()
	family := r.reachableClusters(func(a, b clusterChains) bool { return a.cameFrom(b) || b.cameFrom(a) })
	began := func(id string) time.Time {
		first, _ := clusters[id].period()
		return first
	}
	slices.SortFunc(family, func(a, b string) int { return began(a).Compare(began(b)) })
	current := clusters[r.Cluster]
	for _, id := range family {
		if _, ended := current.period(); began(id).After(ended) {
			current = clusters[id]
		}
	}
	for i, c := range current {
		if n := len(c.Points); n > 0 && !c.Points[n-1].Before(at) {
			newest, at = &current[i], c.Points[n-1]
		}
	}
	return newest, at
}

// readMetadata opens a point of the reader's chain, and reads no other shard than the metadata.
func (r *Reader) readMetadata(at time.Time) (view *meta.View, _ error) {
	if err := downloadJSON(r.ctx, r.store, r.dir, pointKey(at), &r.Point); err != nil {
		return nil, err
	}
	if len(r.Shards) == 0 {
		return nil, &damageError{r.dir + pointKey(at), "has no shards"}
	}
	objects, err := r.store.List(r.ctx, r.dir+shardDir(record.Metadata))
	if err != nil {
		return nil, err
	}
	spans, err := cover(r.dir, record.Metadata, objects, r.Shards[record.Metadata])
	if err != nil {
		return nil, err
	}
	r.spans = [][]span{spans}
	err = r.eachView(func(_ record.Index, v *meta.View) { view = v })
	return view, err
}
