package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// IsLost reports whether a location has responded that an object is missing, or has returned a damaged one.
func IsLost(err error) bool {
	return errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrTooShort) || errors.Is(err, ErrDamaged)
}

// An Object is a slice with its shard, for those who copy or check it as a whole.
type Object struct {
	Shard record.Shard
	Slice layout.Slice
}

// Key returns the object's key in the tier.
func (o *Object) Key() string { return Key(o.Shard, &o.Slice) }

// Download appends the verified object to dst. It fails once it has made no progress for the timeout.
func (o *Object) Download(ctx context.Context, store blob.Store, dst []byte, timeout time.Duration) ([]byte, error) {
	if store == nil {
		return dst, errNoLocation
	}
	ctx, cancel := blob.WithStallTimeout(ctx, timeout)
	defer cancel()
	start, size := len(dst), int(o.Slice.Bytes)
	dst = slices.Grow(dst, size)[:start+size]
	if err := store.GetRange(ctx, o.Key(), 0, dst[start:]); err != nil {
		return dst, err
	}
	if err := Check(&o.Slice, dst[start:]); err != nil {
		return dst, fmt.Errorf("%s: %w", o.Key(), err)
	}
	return dst, nil
}

// RemovedBy returns an entry after which the index no longer has the slice, or 0 if it still does.
func (o *Object) RemovedBy(db *index.Index) (record.Index, error) {
	var now layout.Slice
	applied, err := readComplete(db, o.Shard, func() error {
		run := o.Slice.Run()
		value, found, err := db.Get(o.Shard, layout.SliceKey(&run))
		if found {
			now, err = layout.ParseSlice(value)
		}
		return err
	})
	switch {
	case err != nil || now.Nonce == o.Slice.Nonce:
		return 0, err
	case now.Entry != 0:
		return max(now.Entry, o.Slice.Entry), nil
	}
	return applied, nil
}

// Objects returns the slices of the data shards from first through last.
func Objects(db *index.Index, first, last record.Shard) (all []Object, err error) {
	for shard := first; err == nil && shard <= last; shard++ {
		_, err = readComplete(db, shard, func() error { return appendObjects(&all, db, shard) })
	}
	return all, err
}

func appendObjects(all *[]Object, db *index.Index, shard record.Shard) error {
	return layout.EachSlice(db, shard, []byte{kinds.RowSlice}, func(s *layout.Slice) error {
		*all = append(*all, Object{shard, *s})
		return nil
	})
}

// readComplete fails while a snapshot is replacing a shard's rows. It returns the applied entry after the read.
func readComplete(db *index.Index, shard record.Shard, read func() error) (record.Index, error) {
	before, err := db.Applied(shard)
	err = cmp.Or(err, read())
	after, afterErr := db.Applied(shard)
	if err = cmp.Or(err, afterErr); err == nil && (before == 0 || after == 0) {
		err = fmt.Errorf("this node is rebuilding the index of shard %d: %w", shard, apierr.ErrLeaderNotAvailable)
	}
	return after, err
}
