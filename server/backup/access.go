package backup

import (
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// LaterAccess has the users and ACLs at the newest point of a reader's cluster, or of the last cluster that has replaced it.
type LaterAccess struct {
	Point *Point
	// Granted is what that point has. Unrevoked also has what its cluster may lack only because it was restored
	// from too early a point. Both are nil if it is the reader's own point.
	Granted, Unrevoked *access.Rules
}

// NewestAccess returns the access that a restore compares its point with.
func (r *Reader) NewestAccess() (LaterAccess, error) {
	succession := r.succession()
	if _, at := succession[len(succession)-1].newest(); !at.After(r.Time) {
		return LaterAccess{Point: &r.Point}, nil
	}
	return r.accessAfter(succession)
}

// accessAfter returns the access at the end of a succession. A cluster that has forked off before the reader's point
// has never had what was granted in between, so only its changes since the fork count.
func (r *Reader) accessAfter(succession []clusterChains) (LaterAccess, error) {
	last := len(succession) - 1
	chain, at := succession[last].newest()
	newest, rules, err := r.readAccess(chain, at)
	fork, forkedAt := r.findFork(chain)
	if err != nil || last == 0 || fork == nil {
		return LaterAccess{newest, rules, rules}, err
	}
	_, base, err := r.readAccess(fork, forkedAt)
	if err != nil {
		return LaterAccess{}, err
	}
	earlier, err := r.accessAfter(succession[:last])
	if err != nil {
		return LaterAccess{}, err
	}
	merged, err := earlier.Unrevoked.Merge(base, rules)
	return LaterAccess{newest, rules, merged}, err
}

// succession returns the point's cluster and those that have replaced it, in order. One that has run beside its
// predecessor was a drill or a clone, whose passwords and revocations do not concern the original.
func (r *Reader) succession() []clusterChains {
	clusters, family := byCluster(r.chains), r.family()
	began := func(id string) time.Time {
		first, _ := clusters[id].period()
		return first
	}
	slices.SortFunc(family, func(a, b string) int { return began(a).Compare(began(b)) })
	succession := []clusterChains{clusters[r.Cluster]}
	for _, id := range family {
		if _, ended := succession[len(succession)-1].period(); began(id).After(ended) {
			succession = append(succession, clusters[id])
		}
	}
	return succession
}

// findFork returns the last point that the histories of the reader's point and of a chain share. The result is
// nil if that is the reader's point itself, or if the location does not have it.
func (r *Reader) findFork(other *Chain) (*Chain, time.Time) {
	own, shared := byCluster(r.chains)[r.Cluster][0], 0
	for shared < min(len(own.lineage), len(other.lineage)) && own.lineage[shared] == other.lineage[shared] {
		shared++
	}
	fork := r.Time.UnixMilli()
	for _, origins := range [][]int64{own.origins, other.origins} {
		if shared < len(origins) {
			fork = min(fork, origins[shared])
		}
	}
	for i, c := range r.chains {
		at := slices.IndexFunc(c.Points, func(t time.Time) bool { return t.UnixMilli() == fork })
		if at >= 0 && fork < r.Time.UnixMilli() && slices.Equal(c.lineage, own.lineage[:shared]) {
			return &r.chains[i], c.Points[at]
		}
	}
	return nil, time.Time{}
}

func (r *Reader) readAccess(chain *Chain, at time.Time) (*Point, *access.Rules, error) {
	point := &Reader{ctx: r.ctx, store: r.store, dir: chain.dir()}
	view, err := point.readMetadata(at)
	if err != nil {
		return nil, nil, fmt.Errorf("read the users and ACLs of the point %s: %w", FormatTime(at), err)
	}
	return &point.Point, view.Access(), nil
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
