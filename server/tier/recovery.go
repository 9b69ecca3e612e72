package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/layout"
)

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

// FindLost returns the slices whose objects are missing, or damaged outside their records.
func (t *Tier) FindLost(ctx context.Context) (map[record.Shard][]layout.Slice, error) {
	found, objects := map[record.Shard][]layout.Slice{}, []Object(nil)
	for shard := range record.Shard(t.config.Replication.Shards()) { // Objects would reject a shard that has lost all entries.
		if err := appendObjects(&objects, t.config.Index, shard+1); err != nil {
			return nil, err
		}
	}
	if len(objects) > 0 && t.config.Store == nil {
		return nil, ErrNeeded
	}
	var mu sync.Mutex // guards found
	err := t.checkAll(ctx, objects, true, func(o *Object, lost error) error {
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
