package tier

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// An outdated copy of the location has the cluster's claim, but lacks the newest slice of some partition.

const (
	parallelProbes = 16
	catchUpPoll    = 50 * time.Millisecond
)

var errCatchingUp = fmt.Errorf("this node is still catching up: %w", apierr.ErrLeaderNotAvailable)

// lossKey names the object that records that an operator has accepted the loss of a slice.
func lossKey(slice string) string { return "marks/lost/" + strings.ReplaceAll(slice, "/", "-") }

func outdatedError(loss *Loss) error {
	return fmt.Errorf("%s is %s, so --tier may name an outdated copy, and this node writes nothing there; run 'stela tier verify'", loss.Key, loss.Problem)
}

// newestSlices returns the last slice of each partition, and the one that an erasure has last rewritten.
func (t *Tier) newestSlices(ctx context.Context) (newest []Object, err error) {
	if err := t.awaitCommitted(ctx); err != nil {
		return nil, err
	}
	view := t.config.View()
	for shard := record.Shard(1); err == nil && int(shard) <= t.config.Replication.Shards(); shard++ {
		last, latest := map[record.Partition]layout.Slice{}, map[record.Partition]layout.Slice{}
		err = layout.EachSlice(t.config.Index, shard, []byte{kinds.RowSlice}, func(s *layout.Slice) error {
			if last[s.Partition] = *s; s.Entry >= latest[s.Partition].Entry {
				latest[s.Partition] = *s
			}
			return nil
		})
		for partition, s := range last {
			if view.IsDeleted(partition) {
				continue
			}
			if newest = append(newest, Object{shard, s}); latest[partition].Nonce != s.Nonce {
				newest = append(newest, Object{shard, latest[partition]})
			}
		}
	}
	return newest, err
}

// awaitCommitted waits briefly until this node has applied what is committed. After a crash, its index
// may be just as outdated as a copy of the location.
func (t *Tier) awaitCommitted(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for shard := range record.Shard(t.config.Replication.Shards() + 1) {
		group := t.config.Replication.Group(shard)
		if group.Leader().Node < 0 || group.Ready() != nil {
			return errCatchingUp
		}
		for goal := group.Status(); !group.HasApplied(max(goal.Commit, goal.LeaderCommit)); {
			if sleep.For(ctx, catchUpPoll) != nil {
				return errCatchingUp
			}
		}
	}
	return nil
}

// checkNewestSlices calls onLoss, concurrently, for each of them whose loss has not been accepted.
func (t *Tier) checkNewestSlices(ctx context.Context, onLoss func(*Loss) error) error {
	newest, err := t.newestSlices(ctx)
	if err != nil {
		return err
	}
	checks, running := errgroup.WithContext(ctx)
	checks.SetLimit(parallelProbes)
	for i := 0; i < len(newest) && running.Err() == nil; i++ {
		checks.Go(func() error {
			loss, err := t.findLoss(running, &newest[i])
			if err != nil || loss == nil || loss.Problem == ProblemRewritten {
				return err
			}
			return onLoss(loss)
		})
	}
	return errors.Join(checks.Wait(), ctx.Err())
}

// findLoss reads an object's last byte, which an interrupted copy lacks.
func (t *Tier) findLoss(ctx context.Context, o *Object) (*Loss, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	lost := t.config.Store.GetRange(ctx, o.Key(), int64(o.Slice.Bytes)-1, make([]byte, 1))
	if !IsLost(lost) {
		return nil, lost
	}
	if err := t.config.Store.GetRange(ctx, lossKey(o.Key()), 0, make([]byte, 1)); !IsLost(err) {
		return nil, err
	}
	return t.describeLoss(ctx, o, lost)
}
