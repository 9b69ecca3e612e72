package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server/tier"
)

// Overlaps reports whether a store lies within the backup's location, or the other way round.
func (r *Reader) Overlaps(other blob.Store) bool { return blob.Overlap(r.store, other) }

// copiesDir returns the directory that has the point's slicesDir.
func (r *Reader) copiesDir() string {
	if r.OwnSlices {
		return r.dir
	}
	return ""
}

// CheckSlices fails if the copy of a slice is missing.
func (r *Reader) CheckSlices(objects []tier.Object) error {
	copies, err := listCopies(r.ctx, r.store, r.copiesDir())
	for i := 0; err == nil && i < len(objects); i++ {
		if !copies.has(&objects[i]) {
			err = missingCopy(r.copiesDir(), objects[i].Key())
		}
	}
	return err
}

func missingCopy(dir, key string) error {
	return &damageError{dir + copyKey(key), "is missing or cut short"}
}

// CopySlices verifies the copies of slices, and stores them in a tier.
func (r *Reader) CopySlices(objects []tier.Object, to blob.Putter) error {
	keys := make([]string, len(objects))
	r.total = r.done
	for i := range objects {
		keys[i], r.total = copyKey(objects[i].Key()), r.total+int64(objects[i].Slice.Bytes)
	}
	u := newUploads(r.ctx, to, "")
	err := downloadAll(r.ctx, r.store, r.copiesDir(), keys, func(i int, body []byte, err error) error {
		if err != nil {
			return err
		}
		if err := tier.Check(&objects[i].Slice, body); err != nil {
			return &damageError{r.copiesDir() + keys[i], "is malformed: " + err.Error()}
		}
		if r.done += int64(len(body)); r.Progress != nil {
			r.Progress(r.done, r.total)
		}
		return u.start(objects[i].Key(), append(u.begin()[:0], body...))
	})
	return cmp.Or(err, u.wait())
}

// Lend returns a tier that reads the slices that a store lacks from the backup. It never changes the backup.
func (r *Reader) Lend(to blob.Store) blob.Store { return &borrower{to, r.store, r.copiesDir()} }

type borrower struct {
	blob.Store

	lender blob.Store
	dir    string
}

func (b *borrower) Get(ctx context.Context, key string, buffer []byte) ([]byte, error) {
	body, err := b.Store.Get(ctx, key, buffer)
	if errors.Is(err, blob.ErrNotFound) {
		body, _, err = download(ctx, b.lender, b.dir, copyKey(key), buffer)
	}
	return body, err
}

func (b *borrower) GetRange(ctx context.Context, key string, offset int64, buffer []byte) error {
	err := b.Store.GetRange(ctx, key, offset, buffer)
	if errors.Is(err, blob.ErrNotFound) {
		err = b.lender.GetRange(ctx, b.dir+copyKey(key), offset+int64(headerBytes), buffer)
	}
	return err
}

// FindSlice returns an object of the tier from any intact copy at a location, or else an error that wraps ErrDamaged.
func FindSlice(ctx context.Context, store blob.Store, key string) ([]byte, error) {
	body, _, err := download(ctx, store, "", copyKey(key), nil)
	if !errors.Is(err, ErrDamaged) {
		return body, err
	}
	dirs, listErr := listChains(ctx, store)
	for _, dir := range slices.Backward(dirs) {
		if body, _, err := download(ctx, store, dir, copyKey(key), nil); !errors.Is(err, ErrDamaged) {
			return body, err
		}
	}
	return nil, cmp.Or(listErr, err)
}
