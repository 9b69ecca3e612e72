package tier

import (
	"cmp"
	"context"
	"errors"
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

var errWatching = errors.New("the leader is making sure that no copy of this cluster uses the tier")

// A watch is a time in which a leader has seen only its own marks.
type watch struct {
	generation  uint64
	first, last time.Time // the listings
	foreign     error     // why there is no such time
}

func marksDir(shard record.Shard) string { return "marks/" + shardDir(shard) }

func (l *leader) markRound(generation uint64) error {
	ctx, cancel := context.WithTimeout(l.ctx, requestTimeout)
	defer cancel()
	store, dir, listedAt := l.config.Store, marksDir(l.shard.ID()), time.Now()
	if err := l.checkOwnerAndCopy(ctx, l.config.View().TierID()); err != nil {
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
	var foreign error
	if i := slices.IndexFunc(found, func(name string) bool { return !slices.Contains(known, name) }); i >= 0 {
		foreign = fmt.Errorf("a copy or a lost state of this cluster has used the tier, so nothing is deleted there; once only this cluster needs the tier, delete the object %q", dir+found[i])
		l.mu.Lock()
		l.watch.foreign, l.foreignAt = foreign, l.config.Now() // Deletions stop even if the Put fails.
		l.mu.Unlock()
	}
	mark := l.unsent
	if err := l.putMark(ctx, dir+mark); err != nil {
		return err
	}
	l.noteListing(generation, listedAt, foreign)
	l.unsent = ""
	for _, name := range found {
		if name != mark && slices.Contains(known, name) {
			err = cmp.Or(err, store.Delete(ctx, dir+name))
		}
	}
	return cmp.Or(foreign, err)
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
	row, _, err := l.config.Index.Get(l.shard.ID(), []byte{kinds.RowTierMarks})
	if err != nil {
		return nil, err
	}
	l.unsent = cmp.Or(l.unsent, fmt.Sprintf("%016x", rand.Uint64()))
	before := strings.Fields(string(row))
	for i, name := range before {
		if name != l.unsent && (i >= len(before)-rememberedMarks || slices.Contains(found, name)) {
			known = append(known, name)
		}
	}
	known = append(known, l.unsent)
	return known, l.shard.CommitIn(ctx, generation, record.AppendCommand(nil, kinds.CommandTierMarks, []byte(strings.Join(known, " "))))
}

func (l *leader) noteListing(generation uint64, at time.Time, foreign error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w := l.watch; w.generation != generation || w.foreign != nil || l.isStale(w) {
		l.watch = watch{generation: generation, first: at}
	}
	l.watch.last, l.watch.foreign = at, foreign
}

// isStale reports whether the location was out of reach, so that a copy could not leave its mark either.
func (l *leader) isStale(w watch) bool {
	return time.Since(w.last) > 2*l.config.MarkInterval+requestTimeout
}

// checkMarked fails unless most nodes have recently seen this leader's mark, so that its location is theirs.
func (l *leader) checkMarked(generation uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watch.generation != generation || l.isStale(l.watch) {
		return errors.New("the leader is making sure that the other nodes have the same --tier")
	}
	return nil
}

func (l *leader) foreignMark() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.watch.foreign
}

// checkAlone fails unless the leader has watched for long enough to have seen the mark of a running copy.
func (l *leader) checkAlone(generation uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w := l.watch; w.generation != generation || w.last.Sub(w.first) < 2*l.config.MarkInterval || l.isStale(w) {
		return cmp.Or(w.foreign, errWatching)
	}
	return l.watch.foreign
}
