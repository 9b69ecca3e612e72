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
	bytes  int64 // of all objects in the shards' directories
	slices sliceProgress

	// extraUploads is how many uploads a late point may add. Only the chain that gets the regular points has any.
	extraUploads int

	staleHead bool // The store may have another head than this one.
	// supersedes is the newest point of the cluster's chains when this one was opened. A restore takes the
	// newest point, so this chain needs one from then on even if nothing changes.
	supersedes time.Time

	erasures       []Erasure // that are not uploaded yet
	erasureObjects int
}

// shardProgress is what is uploaded of a shard. State is zero while the entries need a newer one.
type shardProgress struct {
	ShardPoint
	needsState     record.Index // the oldest snapshot that fits the entries
	erasuresListed bool         // The chain has all erasures up to Index.
	copiedThrough  record.Index // The slices that the shard had after this entry have copies.
}

func newChain(source *Source, store blob.Putter, continuous bool) *chain {
	now := source.now()
	lineage, origins := source.lineage()
	return &chain{
		source: source, store: store, dir: now.Format(timeLayout) + "-" + randomID() + "/",
		head: head{
			Cluster: source.cluster(), Lineage: lineage, Origins: origins, Former: source.View().Lineage().RecoveredFrom(),
			Continuous: continuous, Updated: now,
		},
	}
}

func randomID() string { return strings.ToLower(rand.Text()[:8]) }

// resumeChain continues after the newest point of a chain, which any node may have written.
func resumeChain(source *Source, store blob.Putter, dir string, h head) *chain {
	c := &chain{source: source, store: store, dir: dir, head: h, bytes: h.Newest.Bytes, erasureObjects: h.Newest.ErasureObjects}
	for _, at := range h.Newest.Shards {
		c.shards = append(c.shards, shardProgress{ShardPoint: at, erasuresListed: true, copiedThrough: at.slicesThrough()})
	}
	c.slices = sliceProgress{inherited: true, bytes: h.Newest.SliceBytes}
	return c
}

// problem returns why the chain cannot be restored, or "".
func (c *chain) problem() string {
	switch {
	case c.head.Damage != "":
		return "the backup is damaged until a new chain is uploaded: " + c.head.Damage
	case c.head.Newest == nil:
		return "the backup has no restore point until its first upload has finished"
	}
	return c.slices.problem
}

// advance uploads what is new and adds a point, unless nothing has changed. It returns a time before
// which the chain has all that was acknowledged. After an error it can be called again.
func (c *chain) advance(ctx context.Context) (covered time.Time, err error) {
	u := newWideningUploads(ctx, c.store, c.dir, c.extraUploads)
	defer func() { _ = u.wait() }() // Each step has reported the errors of its own uploads.
	if c.head.Newest == nil || c.staleHead {
		if err := c.putHead(u); err != nil { // An unfinished chain has to be found in order to expire.
			return time.Time{}, err
		}
	}
	if err := c.inheritSlices(); err != nil {
		return time.Time{}, err
	}
	for range maxRounds {
		cut, err := c.uploadCut(ctx, u)
		if err == nil && !c.isRestorable(cut) {
			cut, err = c.uploadStates(ctx, u, 0, nil)
		}
		if err == nil && c.isRestorable(cut) {
			err = c.copySlices(u)
		}
		if err != nil {
			return time.Time{}, err
		}
		if c.isRestorable(cut) {
			return cut.Time, c.putPoint(u, cut.Time)
		}
	}
	return time.Time{}, errors.New("records are deleted faster than they are uploaded")
}

// uploadCut takes a cut and stores the entries up to it.
func (c *chain) uploadCut(ctx context.Context, u *uploads) (*replication.Cut, error) {
	cut, err := c.source.cut(ctx)
	if err != nil {
		return nil, err
	}
	c.shards = append(c.shards, make([]shardProgress, max(0, len(cut.Indexes)-len(c.shards)))...)
	for shard, last := range cut.Indexes {
		for c.shards[shard].Index < last {
			if err := c.uploadEntries(u, record.Shard(shard), last); err != nil {
				return nil, err
			}
		}
	}
	return cut, nil
}

func (c *chain) isRestorable(cut *replication.Cut) bool {
	for shard, last := range cut.Indexes {
		if progress := &c.shards[shard]; progress.State.Parts == 0 || progress.State.Index > last || progress.Index != last {
			return false
		}
	}
	return true
}

// An openState is a snapshot that is not uploaded yet.
type openState struct {
	shard  record.Shard
	index  record.Index
	reader io.Reader
}

// uploadStates opens a snapshot of each shard that needs one, from the given shard on. It then takes a
// cut and stores its entries, and the snapshots last: in the time that those take, steady erasures would
// remove records from the entries, which would call for newer snapshots again and again.
func (c *chain) uploadStates(ctx context.Context, u *uploads, from record.Shard, opened []openState) (cut *replication.Cut, err error) {
	for shard := from; int(shard) < len(c.shards); shard++ {
		if c.shards[shard].State.Parts == 0 {
			err := c.source.Replication.Group(shard).ExportState(func(at record.Index, r io.Reader) (err error) {
				cut, err = c.uploadStates(ctx, u, shard+1, append(opened, openState{shard, at, r}))
				return err
			})
			return cut, err
		}
	}
	cut, err = c.uploadCut(ctx, u)
	for _, state := range opened {
		if err == nil && state.index >= c.shards[state.shard].needsState {
			err = c.uploadStateWithSlices(u, state)
		}
	}
	return cut, err
}

var errStepDone = errors.New("the step is complete")

// uploadEntries uploads one step of a shard's entries, at most through last.
func (c *chain) uploadEntries(u *uploads, shard record.Shard, last record.Index) error {
	w := &spanWriter{chain: c, uploads: u, shard: shard, progress: c.shards[shard], object: u.begin()}
	w.first = w.progress.Index + 1
	err := c.source.Log.Shard(shard).Scan(w.first, last, w.add)
	if err == nil {
		w.skipTo(last + 1)
	} else if log.IsDamage(err) && u.failure() == nil { // A store can fail with the same errors as a disk.
		err = w.salvage(min(last, w.progress.Index+salvagedEntries))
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

// uploadState uploads a snapshot of a shard, and the erasures that its entries may lack.
func (c *chain) uploadState(u *uploads, from openState) (err error) {
	shard, progress := from.shard, &c.shards[from.shard]
	state, bytes := State{Index: from.index, ID: randomID()}, int64(0)
	for err == nil {
		var object []byte
		if object, err = appendFrom(u.begin(), from.reader); err != nil || len(object) == headerBytes && state.Parts > 0 {
			u.discard(object)
			break
		}
		state.Parts, bytes = state.Parts+1, bytes+int64(len(object))
		err = u.put(state.partKey(shard, state.Parts-1), object)
	}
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
		key := erasuresDir + c.source.now().Format(timeLayout) + "-" + randomID()
		if err := u.putAfterAll(key, erasureList{c.head.Cluster, list}); err != nil {
			return err
		}
		c.erasureObjects++
	}
	return nil
}

func (c *chain) putPoint(u *uploads, at time.Time) error {
	p := &Point{
		Time: at, Cluster: c.head.Cluster, Lineage: c.head.Lineage, FirstShards: c.source.Replication.FirstShards(),
		Bytes: c.bytes, LogBytes: c.source.Bytes(), ErasureObjects: c.erasureObjects,
		SliceBytes: c.slices.bytes, OwnSlices: c.slices.bytes > 0 && !c.head.Continuous,
		Addresses: c.source.Replication.Roster().Addresses(), OpenWithoutACL: c.source.OpenWithoutACL,
	}
	clear(c.slices.stored)
	for _, progress := range c.shards {
		p.Shards = append(p.Shards, progress.ShardPoint)
	}
	if newest := c.head.Newest; newest != nil {
		if slices.Equal(p.Shards, newest.Shards) && !newest.Time.Before(c.supersedes) {
			return nil
		}
		if !p.Time.After(newest.Time) { // A clock was set back, and the newest point has to sort last.
			p.Time = c.source.stamp(newest.Time.Add(time.Millisecond))
		}
	}
	if err := c.checkFirst(u.ctx, p); err != nil {
		return err
	}
	if err := u.putAfterAll(pointKey(p.Time), p); err != nil {
		return err
	}
	c.supersedes, c.staleHead = time.Time{}, true
	if c.head.Newest = p; c.head.First.IsZero() {
		c.head.First = p.Time
	}
	return c.putHead(u)
}

// checkFirst returns ErrDamaged if a chain has lost objects during its first upload. Once it has a point,
// the archiver checks it in the background.
func (c *chain) checkFirst(ctx context.Context, p *Point) error {
	store, canRead := c.store.(blob.Store)
	if !canRead || c.head.Newest != nil {
		return nil
	}
	objects, err := listObjects(ctx, store, c.dir)
	if err != nil {
		return err
	}
	return objects.checkPoint(c.dir, p)
}

func (c *chain) putHead(u *uploads) error {
	h := c.head
	h.Updated = c.source.now()
	if err := u.putAfterAll(headKey, h); err != nil {
		return err
	}
	c.head, c.staleHead = h, false
	return nil
}
