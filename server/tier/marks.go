package tier

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
)

// A copy of a data directory has the original's cluster ID, and would take the original's new slices for
// orphans. So each leader regularly commits a random mark, and then stores an object of that name. A mark
// in the location that is not in the shard's state proves that another history exists.

// rememberedMarks is how many marks stay in the state after their objects, whose Put may arrive again.
const rememberedMarks = 32

func marksDir(shard record.Shard) string { return "marks/" + shardDir(shard) }

func (l *leader) markRound(generation uint64) error {
	if l.owner.checkTrusted() != nil || l.moved.Load() { // A listing must not precede the marks of settle.
		return errDoubted
	}
	ctx, cancel := context.WithTimeout(l.ctx, requestTimeout)
	defer cancel()
	store, dir, listedAt := l.config.Store, marksDir(l.shard.ID()), time.Now()
	if err := CheckOwner(ctx, store, l.config.View().TierID()); err != nil {
		return err
	}
	found, err := listObjects(ctx, store, dir)
	if err != nil {
		return err
	}
	known, err := l.commitMark(ctx, generation, found)
	if err != nil {
		return err
	}
	shared := slices.ContainsFunc(found, func(name string) bool { return !slices.Contains(known, name) })
	if shared {
		l.owner.noteForeignMark(l.shard.ID(), l.config.Now())
	}
	mark := l.unsent
	if err := l.putMark(ctx, dir+mark); err != nil {
		return err
	}
	l.owner.noteListing(l.shard.ID(), generation, listedAt, shared)
	l.unsent = ""
	for _, name := range found {
		if name != mark && slices.Contains(known, name) {
			err = cmp.Or(err, store.Delete(ctx, dir+name))
		}
	}
	return cmp.Or(unless(!shared, errShared), err)
}

func (t *Tier) markContent() []byte {
	return fmt.Appendf(nil, "node %d, %s\n", t.config.Node, t.config.Now().UTC().Format(time.RFC3339))
}

// putMark fails in a copy of the location. New marks there would make the shard forget the one in the real
// location, which would then count as foreign.
func (l *leader) putMark(ctx context.Context, key string) error {
	if err := l.config.Store.Put(ctx, key, l.markContent()); err != nil {
		return err
	}
	return l.confirmShared(ctx, key, 0)
}

// commitMark adds l.unsent to the shard's marks, and returns them. Its success also shows that none of
// the marks that were found comes from a later leader.
func (l *leader) commitMark(ctx context.Context, generation uint64, found []string) (known []string, err error) {
	before, err := l.ownMarks(l.shard.ID())
	if err != nil {
		return nil, err
	}
	l.unsent = cmp.Or(l.unsent, fmt.Sprintf("%016x", rand.Uint64()))
	for i, name := range before {
		if name != l.unsent && (i >= len(before)-rememberedMarks || slices.Contains(found, name)) {
			known = append(known, name)
		}
	}
	known = append(known, l.unsent)
	return known, l.shard.CommitIn(ctx, generation, record.AppendCommand(nil, kinds.CommandTierMarks, []byte(strings.Join(known, " "))))
}

// ownMarks returns the marks in a shard's state, the oldest first.
func (t *Tier) ownMarks(shard record.Shard) ([]string, error) {
	row, _, err := t.config.Index.Get(shard, []byte{kinds.RowTierMarks})
	return strings.Fields(string(row)), err
}
