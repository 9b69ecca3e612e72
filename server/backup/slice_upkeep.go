package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/tier"
)

// liveSlices returns the slices that the cluster has now.
func (s *Source) liveSlices() ([]tier.Object, error) {
	if !s.hasTier() {
		return nil, nil
	}
	return tier.Objects(s.Index, 1, record.Shard(s.Replication.Shards()))
}

// eachListed visits the slices in some lists of a chain. It skips a damaged list, whose slices another one names too.
func eachListed(ctx context.Context, store blob.Store, chain string, keys []string, visit func(*tier.Object)) error {
	return downloadAll(ctx, store, chain, keys, func(i int, body []byte, err error) error {
		var objects []tier.Object
		if err == nil {
			objects, err = parseList(chain+keys[i], body)
		}
		for i := range objects {
			visit(&objects[i])
		}
		if errors.Is(err, ErrDamaged) {
			return nil
		}
		return err
	})
}

// expireCopies deletes the shared copies that no continuous chain names. It lists them first, since a
// chain names a copy before it makes one. It spares those of live slices, which a chain may be about to name.
func expireCopies(ctx context.Context, store blob.Store, liveSlices func() ([]tier.Object, error)) error {
	copies, err := listCopies(ctx, store, "")
	if err != nil || len(copies) == 0 {
		return err
	}
	unnamed := map[string][]string{} // the keys of a copy and of its partial files
	for key := range copies {
		if whole := blob.WholeKey(key); strings.HasPrefix(whole, slicesDir+"shard-") {
			unnamed[whole] = append(unnamed[whole], key)
		}
	}
	spare := func(o *tier.Object) { delete(unnamed, copyKey(o.Key())) }
	live, err := liveSlices()
	for i := range live {
		spare(&live[i])
	}
	if err != nil || len(unnamed) == 0 {
		return err
	}
	if err := eachShared(ctx, store, spare); err != nil {
		return err
	}
	if absent, err := findAbsentUser(ctx, store); err != nil || absent != "" {
		return err
	}
	for _, key := range slices.Concat(slices.Collect(maps.Values(unnamed))...) {
		if err == nil {
			err = store.Delete(ctx, key)
		}
	}
	return err
}

// eachShared visits the slices that the continuous chains of all clusters name.
func eachShared(ctx context.Context, store blob.Store, visit func(*tier.Object)) error {
	heads, err := readHeads(ctx, store)
	for dir, h := range heads {
		if err != nil || !h.Continuous && h.Cluster != "" {
			continue
		}
		var lists []blob.Entry
		if lists, err = store.List(ctx, dir+listsDir); err == nil {
			err = eachListed(ctx, store, dir, listing{listsDir: lists}.keys(), visit)
		}
	}
	return err
}

// checkCopies looks for the copies of a point's live slices, and of those in some of its chain's lists.
// It repairs them from the tier, since a new chain would share the damage.
func (r *checkResult) checkCopies(ctx context.Context, store blob.Store, source *Source, p *Point, withSample bool) error {
	needed, err := source.liveSlices()
	if err != nil {
		return err
	}
	needed = slices.DeleteFunc(needed, func(o tier.Object) bool {
		return int(o.Shard) >= len(p.Shards) || o.Slice.Entry > p.Shards[o.Shard].slicesThrough()
	})
	if err := eachListed(ctx, store, r.dir, r.lists, func(o *tier.Object) { needed = append(needed, *o) }); err != nil || len(needed) == 0 {
		return err
	}
	copies, err := listCopies(ctx, store, "")
	if r.objects += len(copies); err != nil {
		return err
	}
	if key := copyKey(needed[rand.N(len(needed))].Key()); withSample {
		r.sampled += copies[key]
		if _, _, err = download(ctx, store, "", key, nil); errors.Is(err, ErrDamaged) {
			copies[key], err = 0, nil
		}
	}
	for i := 0; err == nil && i < len(needed); i++ {
		if o := &needed[i]; !copies.has(o) {
			copies[copyKey(o.Key())], err = copyBytes(o), source.repairCopy(ctx, store, o)
		}
	}
	return err
}

func (s *Source) repairCopy(ctx context.Context, store blob.Store, o *tier.Object) error {
	key := copyKey(o.Key())
	object, err := s.makeCopy(ctx, o, nil, neededPatience)
	switch {
	case tier.IsLost(err):
		return &damageError{key, "is missing or damaged, and the tier does not have it either"}
	case err != nil:
		return fmt.Errorf("object %s is missing or damaged, and %w", key, s.explainSlice(o, err))
	}
	return store.Put(ctx, key, object)
}
