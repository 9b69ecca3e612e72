package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// A Rejection says why a repair would be wrong, and what to do instead.
type Rejection string

func (r Rejection) Error() string { return string(r) }

// Reject formats a Rejection.
func Reject(format string, arguments ...any) error {
	return Rejection(fmt.Sprintf(format, arguments...))
}

// An Adoption is what Adopt has changed.
type Adoption struct {
	Claimed        bool  `json:"claimed"` // The location lacked the cluster's claim.
	RemovedMarks   int   `json:"removedMarks"`
	AcceptedLosses int64 `json:"acceptedLosses"`
}

// Adopt takes an operator's word that this node's location is the right one, and that no other cluster
// needs it. A copy that still runs is safe all the same, since it leaves a new mark before a leader deletes.
func (t *Tier) Adopt(ctx context.Context, acceptLoss bool) (done Adoption, err error) {
	id := t.config.View().TierID()
	switch {
	case t.config.Store == nil:
		return done, Reject("%v", errNoLocation)
	case id == "":
		return done, Reject("the cluster has not used a tier yet; it claims an empty --tier by itself once a topic is tiered")
	}
	lacksClaim, err := t.checkAdoptable(ctx, id)
	if err == nil {
		done.AcceptedLosses, err = t.acceptLosses(ctx, acceptLoss)
	}
	if err == nil && lacksClaim {
		done.Claimed, err = true, PutOwner(ctx, t.config.Store, id)
	}
	if err == nil {
		t.exchangeStates(ctx, true) // A node that has not settled yet would leave new marks.
		err = t.settle(ctx, false)
	}
	for shard := record.Shard(1); err == nil && int(shard) <= t.config.Replication.Shards(); shard++ {
		var own []string
		if own, err = t.ownMarks(shard); err == nil {
			err = done.removeMarks(ctx, t.config.Store, marksDir(shard), own)
		}
	}
	if err == nil {
		err = done.removeMarks(ctx, t.config.Store, restoringDir, nil)
	}
	return done, err
}

func (t *Tier) checkAdoptable(ctx context.Context, id string) (lacksClaim bool, err error) {
	switch err := CheckOwner(ctx, t.config.Store, id); {
	case errors.Is(err, ErrForeign):
		return false, Reject("%v", err)
	case !errors.Is(err, blob.ErrNotFound):
		return false, err
	}
	if tokens, err := listObjects(ctx, t.config.Store, restoringDir); err != nil || len(tokens) > 0 {
		return false, cmp.Or(err, Reject("a restore is filling this location; give the nodes another --tier"))
	}
	if err := cmp.Or(t.checkNoNodeHas(ctx, ownersDir+id), CheckRemains(ctx, t.config.Store), CheckParents(ctx, t.config.Store)); err != nil {
		return false, Reject("%v", err)
	}
	return true, nil
}

// checkNoNodeHas keeps a node that only lacks its mount from adopting the mount point.
func (t *Tier) checkNoNodeHas(ctx context.Context, key string) error {
	var request rpc.Writer
	request.Bytes([]byte(key))
	request.Int(0)
	if t.ask(ctx, t.config.Replication.Roster().Nodes(), 1, kinds.CallTierProbe, request, t.handleProbe) == nil {
		return Reject("another node finds %s, which node %d lacks; give all nodes the same --tier, and mount its directory", key, t.config.Node)
	}
	return ctx.Err()
}

func (t *Tier) acceptLosses(ctx context.Context, allowed bool) (int64, error) {
	var accepted atomic.Int64
	err := t.checkNewestSlices(ctx, func(loss *Loss) error {
		if loss.Problem == "missing" {
			if err := t.checkNoNodeHas(ctx, loss.Key); err != nil {
				return err
			}
		}
		if !allowed {
			return Reject("%s is %s, so --tier may name an outdated copy; complete the copy, repair it with 'stela tier verify', "+
				"or go on without those records with --accept-loss", loss.Key, loss.Problem)
		}
		accepted.Add(1)
		return t.config.Store.Put(ctx, lossKey(loss.Key), t.markContent())
	})
	return accepted.Load(), err
}

func (a *Adoption) removeMarks(ctx context.Context, store blob.Store, dir string, except []string) error {
	names, err := listObjects(ctx, store, dir)
	for _, name := range names {
		if err == nil && !slices.Contains(except, name) {
			a.RemovedMarks, err = a.RemovedMarks+1, store.Delete(ctx, dir+name)
		}
	}
	return err
}

// Discard deletes the object of a damaged slice, so that a recovery counts the slice as lost.
func (t *Tier) Discard(ctx context.Context, key string) error {
	if t.config.Store == nil {
		return Reject("%v", errNoLocation)
	}
	objects, err := Objects(t.config.Index, 1, record.Shard(t.config.Replication.Shards()))
	if err := cmp.Or(err, t.confirmLosses(ctx)); err != nil {
		return err
	}
	i := slices.IndexFunc(objects, func(o Object) bool { return o.Key() == key })
	if i < 0 {
		return Reject("the cluster has no slice %.200q; name an object that 'stela tier verify' lists as damaged", key)
	}
	switch _, err := t.check(ctx, &objects[i], false); {
	case errors.Is(err, blob.ErrNotFound):
		return nil
	case !IsLost(err):
		return cmp.Or(err, Reject("%s is intact; to delete its records, trim or delete their topic", key))
	}
	if err := t.config.Store.Put(ctx, lossKey(key), t.markContent()); err != nil {
		return err
	}
	return t.config.Store.Delete(ctx, key)
}
