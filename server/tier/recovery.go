package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// concurrentListings keeps a take-over quick if there are many partitions and the tier is distant.
const concurrentListings = 32

// ErrNeeded is the error of a command that opens a stopped node without its tier.
var ErrNeeded = errors.New("the node keeps records in a tier; name its location with --tier")

// confirmLosses fails unless an object that the location lacks is really lost.
func (t *Tier) confirmLosses(ctx context.Context) error {
	id, err := t.Owner(ctx)
	if err == nil && id == "" {
		return fmt.Errorf("--tier is empty, but %w", ErrNeeded)
	}
	return err
}

// SalvageCommands is ReadCommands for a recovery. A slice that is lost has none.
func (t *Tier) SalvageCommands(ctx context.Context, o *Object) (record.Footer, error) {
	if t.config.Store == nil {
		return record.Footer{}, ErrNeeded
	}
	commands, err := t.check(ctx, o, true)
	if err != nil {
		commands, err = t.successorCommands(ctx, o.Shard, &o.Slice, err)
	}
	if !IsLost(err) {
		return commands, err
	}
	commands, err = asFooter(nil)
	return commands, cmp.Or(err, t.confirmLosses(ctx))
}

// objectsToRecover returns the slices of all shards.
func (t *Tier) objectsToRecover() (objects []Object, err error) {
	for shard := range record.Shard(t.config.Replication.Shards()) { // Objects would reject a shard that has lost all entries.
		if err := appendObjects(&objects, t.config.Index, shard+1); err != nil {
			return nil, err
		}
	}
	if len(objects) > 0 && t.config.Store == nil {
		return nil, ErrNeeded
	}
	return objects, nil
}

// ListsAll reports whether every slice has an object. It reads none of them.
func (t *Tier) ListsAll(ctx context.Context) (bool, error) {
	objects, err := t.objectsToRecover()
	if err != nil {
		return false, err
	}
	wanted := map[string][]string{} // keys by directory
	for i := range objects {
		dir := partitionDir(objects[i].Shard, objects[i].Slice.Partition)
		wanted[dir] = append(wanted[dir], objects[i].Key())
	}
	var lacks atomic.Bool
	listings, ctx := errgroup.WithContext(ctx)
	listings.SetLimit(concurrentListings)
	for dir, keys := range wanted {
		listings.Go(func() error {
			ctx, cancel := blob.WithStallTimeout(ctx, transferTimeout)
			defer cancel()
			entries, err := t.config.Store.List(ctx, dir)
			listed := map[string]bool{}
			for _, e := range entries {
				listed[dir+e.Name] = true
			}
			if slices.ContainsFunc(keys, func(key string) bool { return !listed[key] }) {
				lacks.Store(true)
			}
			return err
		})
	}
	err = listings.Wait()
	return !lacks.Load(), err
}

// FindLost returns the slices whose objects are missing, or damaged outside their records.
func (t *Tier) FindLost(ctx context.Context) (map[record.Shard][]layout.Slice, error) {
	objects, err := t.objectsToRecover()
	if err != nil {
		return nil, err
	}
	found := map[record.Shard][]layout.Slice{}
	var mu sync.Mutex // guards found
	err = t.checkAll(ctx, objects, true, func(o *Object, lost error) error {
		if _, err := t.successorCommands(ctx, o.Shard, &o.Slice, lost); !IsLost(err) {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		found[o.Shard] = append(found[o.Shard], o.Slice)
		return nil
	})
	if err == nil && len(found) > 0 {
		err = t.confirmLosses(ctx)
	}
	return found, err
}
