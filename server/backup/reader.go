package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
)

// clockMargin covers the disagreement of clocks when erasures are selected by their time.
const clockMargin = time.Hour

// A Reader reads one point. It is used by one goroutine.
type Reader struct {
	Point
	// Progress, if set, is told how many bytes of the entries have been read.
	Progress func(done, total int64)

	ctx         context.Context
	store       blob.Store
	dir         string
	chains      []Chain
	spans       [][]span // by shard
	size        int64    // of the spans
	continuous  bool     // as in the chain
	isInLog     bool     // CopyAll has succeeded.
	done, total int64    // for Progress; until a copy is planned, total assumes that all is read twice
}

// Open finds the last point at or before a time, or the newest one if the time is zero, and checks that
// the objects with its entries exist. The context applies to all reads.
func Open(ctx context.Context, store blob.Store, at time.Time) (*Reader, error) {
	return OpenChain(ctx, store, "", at)
}

// OpenChain is like Open, but takes the point from the chain with a name, unless that is "". The erasures
// of the other chains still apply.
func OpenChain(ctx context.Context, store blob.Store, name string, at time.Time) (*Reader, error) {
	chains, err := List(ctx, store)
	if err != nil {
		return nil, err
	}
	chosen, point, err := choose(slices.DeleteFunc(slices.Clone(chains), func(c Chain) bool { return name != "" && c.Name != name }), at)
	if err != nil {
		return nil, err
	}
	r := &Reader{ctx: ctx, store: store, dir: chosen.dir(), chains: chains, continuous: chosen.Continuous}
	if err := downloadJSON(ctx, store, r.dir, pointKey(point), &r.Point); err != nil {
		return nil, err
	}
	if r.FirstShards < 1 || r.FirstShards >= len(r.Shards) || len(r.Shards) > replication.MaxDataShards+1 {
		return nil, &damageError{r.dir + pointKey(point), "has an impossible number of shards"}
	}
	for shard, at := range r.Shards {
		entries, err := store.List(ctx, r.dir+shardDir(record.Shard(shard)))
		if err != nil {
			return nil, err
		}
		spans, err := cover(r.dir, record.Shard(shard), entries, at)
		if err != nil {
			return nil, err
		}
		r.spans, r.size = append(r.spans, spans), r.size+sumBytes(spans)
	}
	r.total = 2 * r.size
	return r, nil
}

// RelatedClusters returns the IDs of the point's cluster, and of those in the location that came from it through
// restores and recoveries. One of them is the cluster that a restore of the point replaces.
func (r *Reader) RelatedClusters() []string {
	return r.reachableClusters(clusterChains.cameFrom)
}

// OldChains returns the names of the continuous chains of the point's cluster and its ancestors. A cluster that is restored
// from the point deletes them only if it backs up to this location. Other relatives are left out, because they may be in production.
func (r *Reader) OldChains() (names []string) {
	old := r.reachableClusters(func(other, known clusterChains) bool { return known.cameFrom(other) })
	for _, c := range r.chains {
		if c.Continuous && !c.Expired && slices.Contains(old, c.Cluster) {
			names = append(names, c.Name)
		}
	}
	return names
}

// family returns the IDs of the clusters that restores and recoveries link to the point's, in either direction.
func (r *Reader) family() []string {
	return r.reachableClusters(func(a, b clusterChains) bool { return a.cameFrom(b) || b.cameFrom(a) })
}

// reachableClusters returns the ID of the point's cluster, and of each that is linked to one in the result.
func (r *Reader) reachableClusters(isLinked func(other, known clusterChains) bool) []string {
	clusters, related := byCluster(r.chains), []string{r.Cluster}
	for i := 0; i < len(related); i++ {
		for id, chains := range clusters {
			if known := clusters[related[i]]; len(known) > 0 && !slices.Contains(related, id) && isLinked(chains, known) {
				related = append(related, id)
			}
		}
	}
	return related
}

// Size returns how many bytes of entries the point has, including the dead ones.
func (r *Reader) Size() int64 { return r.size }

// cover selects objects of a shard that have its entries up to a point. Objects overlap if two nodes
// have uploaded at once, or if an upload was repeated.
func cover(dir string, shard record.Shard, entries []blob.Entry, at ShardPoint) (selected []span, err error) {
	var usable []span
	for _, e := range entries {
		if s, ok := parseSpan(e.Name); ok && s.asOf <= at.State.Index {
			s.bytes = e.Bytes
			usable = append(usable, s)
		}
	}
	slices.SortFunc(usable, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	for next := record.Index(1); next <= at.Index; {
		var best span
		for ; len(usable) > 0 && usable[0].first <= next; usable = usable[1:] {
			if usable[0].last > best.last {
				best = usable[0]
			}
		}
		if best.last < next {
			last := at.Index
			if len(usable) > 0 {
				last = min(last, usable[0].first-1)
			}
			return nil, &damageError{fmt.Sprintf("%s%s%012d-*.log", dir, shardDir(shard), next), fmt.Sprintf("is missing, with the entries %d to %d", next, last)}
		}
		selected, next = append(selected, best), best.last+1
	}
	return selected, nil
}

// Shard returns a shard's part of the point.
func (r *Reader) Shard(shard record.Shard) replication.ShardBackup { return shardReader{r, shard} }

type shardReader struct {
	*Reader
	shard record.Shard
}

// Last implements replication.ShardBackup.
func (r shardReader) Last() (record.Index, record.Term) {
	return r.Shards[r.shard].Index, r.Shards[r.shard].Term
}

// IsInLog implements replication.ShardBackup.
func (r shardReader) IsInLog() bool { return r.isInLog }

// Entries implements replication.ShardBackup.
func (r shardReader) Entries(from, through record.Index, visit func([]log.Entry) error) error {
	return r.read(overlapping(r.spans[r.shard], from, through), from, through, visit)
}

// read visits the entries from next through last in some of the shard's spans.
func (r shardReader) read(spans []span, next, last record.Index, visit func([]log.Entry) error) error {
	keys := make([]string, len(spans))
	for i, s := range spans {
		keys[i] = s.key(r.shard)
	}
	var entries []log.Entry
	return downloadAll(r.ctx, r.store, r.dir, keys, func(i int, body []byte, err error) error {
		if err != nil {
			return err
		}
		if entries, err = parseEntries(entries[:0], body); err != nil {
			return &damageError{r.dir + keys[i], "is malformed: " + err.Error()}
		}
		entries = slices.DeleteFunc(entries, func(e log.Entry) bool { return e.Index < next || e.Index > last })
		for i, e := range entries {
			if e.Kind == kindCommand && e.Index > r.Shards[r.shard].slicesThrough() {
				entries[i].Payload = withoutSlices(e.Payload)
			}
		}
		next = spans[i].last + 1
		if err := visit(entries); err != nil {
			return err
		}
		if r.done += spans[i].bytes; r.Progress != nil {
			r.Progress(r.done, r.total)
		}
		return nil
	})
}

// State implements replication.ShardBackup.
func (r shardReader) State(read func(record.Index, io.Reader) error) error {
	state := r.Shards[r.shard].State
	parts := &partsReader{shardReader: r, state: state}
	err := read(state.Index, parts)
	return cmp.Or(parts.err, err) // It names the object, whatever the state machine makes of it.
}

// A partsReader joins the parts of a state.
type partsReader struct {
	shardReader
	state          State
	next           int
	unread, buffer []byte
	err            error
}

func (p *partsReader) Read(b []byte) (int, error) {
	for len(p.unread) == 0 && p.err == nil {
		if p.next == p.state.Parts {
			return 0, io.EOF
		}
		p.unread, p.buffer, p.err = download(p.ctx, p.store, p.dir, p.state.partKey(p.shard, p.next), p.buffer)
		p.next++
	}
	n := copy(b, p.unread)
	p.unread = p.unread[n:]
	return n, p.err
}

// Erasures visits the erasures in all chains of the store that may be later than the point. Some are
// visited several times. sameCluster says that their partition numbers are those of the point.
//
// Only the point's history and its descendants count. If the cluster was restored, or went back to copies
// of its directories, the versions that it had erased before may since have gone to other events.
func (r *Reader) Erasures(visit func(erasures []Erasure, sameCluster bool) error) error {
	since := r.Time.Add(-clockMargin).UTC().Format(timeLayout)
	for _, c := range r.chains {
		if c.Cluster != r.Cluster && !c.descendsFrom(&r.Point) {
			continue
		}
		entries, err := r.store.List(r.ctx, c.dir()+erasuresDir)
		if err != nil {
			return err
		}
		if c.dir() != r.dir && c.endedBefore(r.dir, entries) {
			continue
		}
		isLater := len(c.Points) > 0 && c.Points[len(c.Points)-1].After(r.Time)
		if isLater && len(entries) < c.erasureObjects {
			return missingErasures(c.dir(), len(entries), c.erasureObjects)
		}
		var keys []string
		for _, e := range entries {
			if e.Name >= since || c.Cluster != r.Cluster {
				keys = append(keys, erasuresDir+e.Name)
			}
		}
		err = downloadAll(r.ctx, r.store, c.dir(), keys, func(i int, body []byte, err error) error {
			var list erasureList
			if err == nil {
				err = parseJSON(c.dir()+keys[i], body, &list)
			}
			if errors.Is(err, ErrDamaged) && c.Damaged && !isLater && c.dir() < r.dir {
				return nil // The point's chain has replaced this one, and has its erasures.
			}
			if err != nil {
				return err
			}
			return visit(list.Erasures, list.Cluster == r.Cluster)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// endedBefore reports whether the chain stopped growing before another one began. Its erasures count
// too, since they are stored before its head.
func (c *Chain) endedBefore(dir string, erasures []blob.Entry) bool {
	return !c.updated.IsZero() && beganAfter(dir, c.updated) && (len(erasures) == 0 || erasures[len(erasures)-1].Name < dir)
}

// descendsFrom reports whether the chain's cluster may have been restored from the point's, or recovered
// from one of its nodes, which leaves no trace in the lineage.
func (c *Chain) descendsFrom(p *Point) bool {
	if len(c.lineage) < len(p.Lineage) || !slices.Equal(c.lineage[:len(p.Lineage)], p.Lineage) {
		return false
	}
	return len(c.lineage) > len(p.Lineage) || c.first.After(p.Time)
}

func missingErasures(dir string, stored, needed int) error {
	return &damageError{dir + erasuresDir + "*", fmt.Sprintf("is missing: there are %d of %d", stored, needed)}
}
