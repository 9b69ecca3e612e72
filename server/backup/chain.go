package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
)

const (
	// stepBytes is how much is uploaded before the chain notes its progress, so that a failure does not
	// repeat a long upload from its start.
	stepBytes = 1 << 30
	// maxRounds bounds the attempts to catch up with a cluster whose data dies faster than it is uploaded.
	maxRounds         = 20
	erasuresPerObject = 10_000
)

// A chain uploads to one directory of the store. It is used by one goroutine at a time.
type chain struct {
	source *Source
	store  blob.Putter
	dir    string
	head   head
	shards []shardProgress
	bytes  int64 // of all objects

	erasures       []Erasure // that are not uploaded yet
	erasureObjects int
}

// shardProgress is what is uploaded of a shard. State is zero while the entries need a newer one.
type shardProgress struct {
	ShardPoint
	erasuresListed bool // The chain has all erasures up to Index.
}

func newChain(source *Source, store blob.Putter, continuous bool) *chain {
	now := source.Now().UTC()
	return &chain{
		source: source, store: store, dir: now.Format(timeLayout) + "-" + randomID() + "/",
		head: head{Cluster: source.cluster(), Continuous: continuous, Updated: now},
	}
}

func randomID() string { return strings.ToLower(rand.Text()[:8]) }

// resumeChain continues after the newest point of a chain, which any node may have written.
func resumeChain(source *Source, store blob.Putter, dir string, h head) *chain {
	c := &chain{source: source, store: store, dir: dir, head: h, bytes: h.Newest.Bytes, erasureObjects: h.Newest.ErasureObjects}
	for _, at := range h.Newest.Shards {
		c.shards = append(c.shards, shardProgress{at, true})
	}
	return c
}

// advance uploads what is new and adds a point, unless nothing has changed. It returns a time before
// which the chain has all that was acknowledged. After an error it can be called again.
func (c *chain) advance(ctx context.Context) (covered time.Time, err error) {
	u := newUploads(ctx, c.store, c.dir)
	defer func() { _ = u.wait() }() // Each step has reported the errors of its own uploads.
	if c.head.Newest == nil {
		if err := c.putHead(u); err != nil { // An unfinished chain has to be found in order to expire.
			return time.Time{}, err
		}
	}
	for range maxRounds {
		cut, err := c.source.cut(ctx)
		if err != nil {
			return time.Time{}, err
		}
		restorable, err := c.upload(u, cut)
		if err != nil {
			return time.Time{}, err
		}
		if restorable {
			return cut.Time, c.putPoint(u, cut.Time)
		}
	}
	return time.Time{}, errors.New("records are deleted faster than they are uploaded")
}

// upload stores the entries up to a cut, and the snapshots that they need. It reports whether the cut
// can be restored, which it cannot if a snapshot is newer.
func (c *chain) upload(u *uploads, cut *replication.Cut) (restorable bool, err error) {
	c.shards = append(c.shards, make([]shardProgress, max(0, len(cut.Indexes)-len(c.shards)))...)
	for shard, last := range cut.Indexes {
		for c.shards[shard].Index < last {
			if err := c.uploadEntries(u, record.Shard(shard), last); err != nil {
				return false, err
			}
		}
	}
	restorable = true
	for shard, last := range cut.Indexes {
		progress := &c.shards[shard]
		if progress.State.Parts == 0 {
			if err := c.uploadState(u, record.Shard(shard)); err != nil {
				return false, err
			}
		}
		restorable = restorable && progress.State.Index <= last && progress.Index == last
	}
	return restorable, nil
}

var errStepDone = errors.New("the step is complete")

// uploadEntries uploads one step of a shard's entries, at most through last.
func (c *chain) uploadEntries(u *uploads, shard record.Shard, last record.Index) error {
	w := &spanWriter{chain: c, uploads: u, shard: shard, progress: c.shards[shard], object: u.begin()}
	w.first = w.progress.Index + 1
	err := c.source.Log.Shard(shard).Scan(w.first, last, w.add)
	if err == nil {
		w.skipTo(last + 1)
	}
	isLong := errors.Is(err, errStepDone)
	if err != nil && !isLong {
		u.discard(w.object)
		return fmt.Errorf("shard %d: %w", shard, err)
	}
	if err := errors.Join(w.put(), c.putErasures(u), u.wait()); err != nil {
		return err
	}
	c.shards[shard], c.bytes = w.progress, c.bytes+w.bytes
	if isLong {
		return c.putHead(u)
	}
	return nil
}

// A spanWriter divides consecutive entries among objects.
type spanWriter struct {
	chain    *chain
	uploads  *uploads
	shard    record.Shard
	progress shardProgress // including the present object
	bytes    int64         // of the objects before it

	object []byte
	first  record.Index // of the object
	sparse bool         // It lacks entries or records.
}

func (w *spanWriter) add(info log.EntryInfo, tail []byte) error {
	if len(w.object)+entryHeaderBytes+int(info.Bytes)+checksumBytes > objectBytes && len(w.object) > headerBytes {
		if w.bytes >= stepBytes {
			return errStepDone
		}
		err := w.put()
		if w.object = w.uploads.begin(); err != nil {
			return err
		}
	}
	payload := tail // Raft's own entries have nothing else.
	if info.Kind == kindCommand {
		whole, release, err := w.chain.source.pin(w.shard, info)
		if errors.Is(err, log.ErrNotFound) { // Its segment has just been removed.
			return nil
		}
		if err != nil {
			return err
		}
		defer release()
		payload, w.sparse = whole, w.sparse || record.IsPurged(whole)
		if err := w.chain.source.erasuresIn(w.shard, info, tail, w.chain.noteErasure); err != nil {
			return err
		}
	}
	w.skipTo(info.Index)
	if len(w.object)+int(info.Bytes) > cap(w.object) && len(w.object) > objectBytes/16 {
		w.object = slices.Grow(w.object, objectBytes-len(w.object)) // Growing in small steps would copy it many times.
	}
	w.object = appendEntry(w.object, info, payload)
	w.progress.Index, w.progress.Term, w.progress.Fingerprint = info.Index, info.Term, fingerprint(info, tail)
	return nil
}

// skipTo notes that the log no longer has the entries before next.
func (w *spanWriter) skipTo(next record.Index) {
	if w.progress.Index+1 < next {
		w.sparse, w.progress.erasuresListed = true, false
		w.progress.Index, w.progress.Fingerprint = next-1, 0
		w.progress.Term = max(w.progress.Term, w.chain.source.Replication.Group(w.shard).Status().Term)
	}
}

func (w *spanWriter) put() error {
	s := span{first: w.first, last: w.progress.Index}
	if w.sparse {
		// A node discards records only after a snapshot in which they are dead.
		s.asOf, w.progress.State = w.chain.source.Replication.Group(w.shard).SnapshotIndex(), State{}
		if s.asOf == 0 {
			w.uploads.discard(w.object)
			return fmt.Errorf("entries between %d and %d of shard %d cannot be read", s.first, s.last, w.shard)
		}
	}
	w.first, w.sparse, w.bytes = s.last+1, false, w.bytes+int64(len(w.object))
	return w.uploads.put(s.key(w.shard), w.object)
}

// uploadState uploads a new snapshot of a shard.
func (c *chain) uploadState(u *uploads, shard record.Shard) error {
	progress := &c.shards[shard]
	state, bytes := State{ID: randomID()}, int64(0)
	err := c.source.Replication.Group(shard).ExportState(func(at record.Index, r io.Reader) error {
		for state.Index = at; ; {
			object, err := appendFrom(u.begin(), r)
			if err != nil || len(object) == headerBytes && state.Parts > 0 {
				u.discard(object)
				return err
			}
			state.Parts, bytes = state.Parts+1, bytes+int64(len(object))
			if err := u.put(state.partKey(shard, state.Parts-1), object); err != nil {
				return err
			}
		}
	})
	if err == nil && shard != record.Metadata && !progress.erasuresListed {
		err = c.source.allErasures(shard, func(e Erasure) error {
			if c.erasures = append(c.erasures, e); len(c.erasures) < erasuresPerObject {
				return nil
			}
			return c.putErasures(u)
		})
	}
	if err := errors.Join(err, c.putErasures(u), u.wait()); err != nil {
		return err
	}
	progress.State, progress.erasuresListed, c.bytes = state, true, c.bytes+bytes
	return nil
}

func (c *chain) noteErasure(e Erasure) error {
	c.erasures = append(c.erasures, e)
	return nil
}

// putErasures uploads the erasures that were found. If that fails, the repeated step finds them again.
func (c *chain) putErasures(u *uploads) error {
	found := c.erasures
	c.erasures = nil
	for list := range slices.Chunk(found, erasuresPerObject) {
		key := erasuresDir + c.source.Now().UTC().Format(timeLayout) + "-" + randomID()
		if err := u.putAfterAll(key, erasureList{c.head.Cluster, list}); err != nil {
			return err
		}
		c.erasureObjects++
	}
	return nil
}

func (c *chain) putPoint(u *uploads, at time.Time) error {
	p := &Point{Time: at, Cluster: c.head.Cluster, FirstShards: c.source.Replication.FirstShards(), Bytes: c.bytes, ErasureObjects: c.erasureObjects}
	for _, progress := range c.shards {
		p.Shards = append(p.Shards, progress.ShardPoint)
	}
	if newest := c.head.Newest; newest != nil {
		if slices.Equal(p.Shards, newest.Shards) {
			return nil
		}
		if !p.Time.After(newest.Time) { // A clock was set back, and the newest point has to sort last.
			p.Time = newest.Time.Add(time.Millisecond)
		}
	}
	if err := u.putAfterAll(pointKey(p.Time), p); err != nil {
		return err
	}
	if c.head.Newest = p; c.head.First.IsZero() {
		c.head.First = p.Time
	}
	return c.putHead(u)
}

func (c *chain) putHead(u *uploads) error {
	h := c.head
	h.Updated = c.source.Now().UTC()
	if err := u.putAfterAll(headKey, h); err != nil {
		return err
	}
	c.head = h
	return nil
}
