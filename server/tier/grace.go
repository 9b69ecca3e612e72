package tier

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// An exact image of a stopped cluster cannot know that it is a copy, and no cluster knows that its disks
// will be rolled back. So an orphan stays for a grace period, in which the other state finds it intact. The
// period begins with a tombstone, an object whose key has the orphan's key and the time.

// DefaultGrace is how long a node keeps the objects of deleted records, unless its operator chooses.
const DefaultGrace = 24 * time.Hour

const tombstoneInfix = ".unused-since-"

func parseTombstone(key string) (orphan string, since time.Time, ok bool) {
	orphan, text, _ := strings.Cut(key, tombstoneInfix)
	seconds, err := strconv.ParseInt(text, 10, 64)
	return orphan, time.Unix(seconds, 0), err == nil
}

// spare takes the sorted keys of a partition's orphans and tombstones, and returns those to delete now. It
// gives new orphans a tombstone.
func (l *leader) spare(ctx context.Context, partition record.Partition, keys []string) (expired []string, err error) {
	now, grace := l.config.Now(), l.config.Grace
	foreignAt := l.owner.lastShared(l.shard.ID())
	left := map[string]time.Duration{}
	for _, key := range keys {
		orphan, since, isTombstone := parseTombstone(key)
		if !isTombstone {
			continue
		}
		// A tombstone is void if this state needs the slice, if another state may have left it, or if a wrong clock has dated it.
		if _, found := slices.BinarySearch(keys, orphan); !found || since.Unix() < foreignAt.Unix() || since.After(now.Add(grace)) {
			expired = append(expired, key)
		} else if left[orphan] = since.Add(grace).Sub(now); left[orphan] <= 0 {
			expired = append(expired, key)
		}
	}
	for _, key := range keys {
		wait, known := left[key]
		switch _, _, isTombstone := parseTombstone(key); {
		case isTombstone:
		case !isSlice(key) || known && wait <= 0:
			expired = append(expired, key)
		case known:
			l.sweepAfter(partition, wait)
		default:
			if err := l.config.Store.Put(ctx, fmt.Sprint(key, tombstoneInfix, now.Unix()), l.markContent()); err != nil {
				return nil, err
			}
			l.sweepAfter(partition, grace)
		}
	}
	slices.Sort(expired) // A slice that outlived its tombstone would begin another period.
	return expired, nil
}

func (l *leader) sweepAfter(partition record.Partition, wait time.Duration) {
	at := time.Now().Add(wait)
	if earlier, found := l.expiries[partition]; !found || at.Before(earlier) {
		l.expiries[partition] = at
	}
}

// endGrace tells whichever node leads a deleted partition that an erasure waits for its objects.
func (t *Tier) endGrace(ctx context.Context, shard record.Shard, partition record.Partition) {
	var request rpc.Writer
	request.Int(int64(shard))
	request.Int(int64(partition))
	nodes := t.config.Replication.Roster().Nodes()
	_ = t.ask(ctx, nodes, len(nodes), kinds.CallTierEndGrace, request, t.handleEndGrace) // The erasure asks again.
}

func (t *Tier) handleEndGrace(_ context.Context, r *rpc.Reader, _ *rpc.Writer) error {
	if l, partition := t.leader(record.Shard(r.Int())), record.Partition(r.Int()); l != nil {
		l.markErased(partition, true)
	}
	return nil
}

// An erasedPartition is a partition as an erasure has found it. The slices that a later deletion leaves
// behind are clean, so they get their grace period.
type erasedPartition struct {
	id      record.Partition
	deleted bool
}

// markErased suspends a partition's grace period for as long as an upload with erased bytes may arrive.
func (l *leader) markErased(partition record.Partition, deleted bool) {
	l.markDirty(partition, lateIntervals)
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.erased, func(_ erasedPartition, until time.Time) bool { return time.Now().After(until) })
	l.erased[erasedPartition{partition, deleted}] = time.Now().Add(lateIntervals * l.config.MarkInterval)
}

func (l *leader) hasGrace(partition record.Partition) bool {
	key := erasedPartition{partition, l.config.View().IsDeleted(partition)}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.config.Grace > 0 && time.Now().After(l.erased[key])
}
