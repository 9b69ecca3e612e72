package backup

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/tier"
)

// A chain names each slice twice. The planned list comes before the copy, and keeps the expiry away from
// it. The stored list comes after the copy, and makes its absence damage.
const (
	slicesDir     = "slices/" // in the location for continuous chains, and otherwise in the chain
	listsDir      = "slice-lists/"
	plannedSuffix = ".planned"
	storedSuffix  = ".stored"
)

// copyKey returns the key of the copy of an object of the tier.
func copyKey(key string) string { return slicesDir + strings.ReplaceAll(key, "/", "-") }

func copyBytes(o *tier.Object) int64 { return int64(o.Slice.Bytes) + int64(headerBytes+checksumBytes) }

// A copySizes has the sizes of copies by their keys.
type copySizes map[string]int64

func (s copySizes) has(o *tier.Object) bool { return s[copyKey(o.Key())] == copyBytes(o) }

func listCopies(ctx context.Context, store blob.Store, dir string) (copySizes, error) {
	entries, err := store.List(ctx, dir+slicesDir)
	sizes := make(copySizes, len(entries))
	for _, e := range entries {
		sizes[slicesDir+e.Name] = e.Bytes
	}
	return sizes, err
}

// makeCopy downloads a slice from the tier, and returns the sealed copy in the memory of buffer.
func (s *Source) makeCopy(ctx context.Context, o *tier.Object, buffer []byte, patience time.Duration) ([]byte, error) {
	object, err := o.Download(ctx, s.Tier, needsSlices(beginObject(slices.Grow(buffer[:0], int(copyBytes(o))))), patience)
	if err != nil {
		return object, err
	}
	return sealObject(copyKey(o.Key()), object), nil
}

// parseList decodes a list, which has a shard u8 and a row for each slice.
func parseList(key string, body []byte) (objects []tier.Object, err error) {
	for item := range slices.Chunk(body, 1+len(new(layout.Slice).Append(nil))) {
		s, err := layout.ParseSlice(item[1:])
		if err != nil {
			return nil, &damageError{key, "is malformed: " + err.Error()}
		}
		objects = append(objects, tier.Object{Shard: record.Shard(item[0]), Slice: s})
	}
	return objects, nil
}

// A copyRound is one attempt to copy a chain's pending slices.
type copyRound struct {
	*chain

	uploads *uploads
	began   time.Time // the copying
	listed  copySizes // the shared copies; nil unless the chain is new, and so asks for nearly all

	mu     sync.Mutex // guards the fields below
	outage error      // of the tier; it ends the downloads
	copied []*pendingSlice
}

// run fails only for the backup's own store.
func (r *copyRound) run() (err error) {
	wanted := slices.DeleteFunc(r.sortedSlices(), func(p *pendingSlice) bool {
		return p.Slice.Bytes == 0 || p.removedBy != 0 && p.removedBy <= r.shards[p.Shard].Index && !r.isInState(p)
	})
	for list := range slices.Chunk(slices.DeleteFunc(slices.Clone(wanted), func(p *pendingSlice) bool { return p.planned }), slicesPerList) {
		if err := r.putList(list, plannedSuffix); err != nil {
			return err
		}
		for _, p := range list {
			p.planned = true
		}
	}
	if store, isShared := r.store.(blob.Store); isShared && r.head.Newest == nil && len(wanted) > 0 {
		r.listed, err = listCopies(r.uploads.ctx, store, "")
	}
	r.began = time.Now()
	for list := range slices.Chunk(wanted, slicesPerList) {
		if err == nil {
			err = r.copyAll(list)
		}
	}
	return err
}

func (r *copyRound) copyAll(list []*pendingSlice) error {
	r.copied = nil
	group, ctx := errgroup.WithContext(r.uploads.ctx)
	for i := 0; i < len(list) && ctx.Err() == nil; i++ {
		buffer := r.uploads.begin() // The buffers limit how many copies run at once.
		group.Go(func() error {
			defer func() { r.uploads.discard(buffer) }()
			return r.copyOne(ctx, list[i], &buffer)
		})
	}
	err := cmp.Or(group.Wait(), r.uploads.ctx.Err())
	if err != nil || len(r.copied) == 0 {
		return err
	}
	if err := r.putList(r.copied, storedSuffix); err != nil {
		return err
	}
	for _, p := range r.copied {
		delete(r.slices.pending, p.Slice.Nonce)
		r.slices.stored[p.Slice.Nonce] = true
		r.slices.bytes += int64(p.Slice.Bytes)
	}
	if r.head.Newest == nil { // A long first upload must not look abandoned.
		return r.putHead(r.uploads)
	}
	return nil
}

func (r *copyRound) copyOne(ctx context.Context, p *pendingSlice, buffer *[]byte) (err error) {
	patience := copyPatience
	if r.isInState(p) || !r.head.Continuous {
		patience = neededPatience
	} else if time.Since(r.began) > copyPatience {
		return nil
	}
	done := r.isShared(ctx, &p.Object)
	if !done {
		done, err = r.transfer(ctx, p, buffer, patience)
	}
	if done {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.copied = append(r.copied, p)
	}
	return err
}

// isShared reports whether another chain, node or attempt has made the copy.
func (r *copyRound) isShared(ctx context.Context, o *tier.Object) bool {
	store, canRead := r.store.(blob.Store)
	if !canRead || r.listed != nil {
		return r.listed.has(o)
	}
	return store.GetRange(ctx, copyKey(o.Key()), copyBytes(o)-1, make([]byte, 1)) == nil
}

func (r *copyRound) transfer(ctx context.Context, p *pendingSlice, buffer *[]byte, patience time.Duration) (done bool, err error) {
	if r.noteOutage(nil) {
		return false, nil
	}
	// The tier's retries are no failures of the backup's store.
	*buffer, err = r.source.makeCopy(blob.WithRetryReport(ctx, func(error) {}), &p.Object, *buffer, patience)
	key := copyKey(p.Key())
	switch {
	case tier.IsLost(err):
		p.lost = err
		return false, nil
	case err != nil:
		r.noteOutage(err)
		return false, ctx.Err()
	case !r.head.Continuous:
		key = r.dir + key
	}
	err = r.uploads.send(ctx, key, *buffer)
	return err == nil, err
}

// noteOutage keeps the first error, and reports whether there has been one.
func (r *copyRound) noteOutage(err error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outage = cmp.Or(r.outage, err)
	return r.outage != nil
}

func (r *copyRound) putList(list []*pendingSlice, suffix string) error {
	object := needsSlices(r.uploads.begin())
	for _, p := range list {
		listed := p.Slice
		listed.WrittenAt = 0 // The items have one size. A restore takes the time from the shard's rows.
		object = listed.Append(append(object, byte(p.Shard)))
	}
	name := r.source.now().Format(timeLayout) + "-" + randomID() + suffix
	if err := cmp.Or(r.uploads.put(listsDir+name, object), r.uploads.wait()); err != nil {
		return err
	}
	return r.register(r.uploads.ctx, name)
}
