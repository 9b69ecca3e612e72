package backup

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server/tier"
)

// Adopt takes an operator's word that this node's directory is the right one, although it lacks the
// cluster's backup. It reports whether the node had doubted that.
func (a *Archiver) Adopt(ctx context.Context) (adopted bool, err error) {
	peers := a.askPeers(ctx)
	if _, err := a.store.guard.check(ctx, peers); err != nil {
		return false, err
	}
	doubted := a.store.guard.isDoubted()
	for _, p := range peers {
		if p.doubts == doubted {
			continue
		}
		has, lacks := a.config.Node, p.node
		if doubted {
			has, lacks = lacks, has
		}
		return false, tier.Reject("node %d finds the backup, which node %d lacks; mount the same file system on both", has, lacks)
	}
	if !doubted {
		return false, nil
	}
	return true, a.store.guard.label(ctx)
}

// A Forgetting is a request to give up a chain.
type Forgetting struct {
	Chain string
	// Delete allows a chain that is still in the location, and deletes it.
	Delete bool
	// WithErased also deletes the chain's erasures, so that restores of older chains bring those events back.
	WithErased bool
	// WithSlices also deletes the shared copies of slices that no chain names. It is for a location to which
	// no cluster backs up any more.
	WithSlices bool
}

// Forgotten is the result of a Forgetting.
type Forgotten struct {
	Chain        string `json:"chain"`
	Deleted      bool   `json:"deleted"`
	KeptErasures bool   `json:"keptErasures"` // Older chains need them.
	// KeptSlices says that no chain uses the shared copies of slices any more. A node never sets it.
	KeptSlices bool `json:"keptSlices,omitempty"`
}

// Forget gives up a chain in this node's location. The next expiry deletes the slices that only it has needed.
func (a *Archiver) Forget(ctx context.Context, f Forgetting) (Forgotten, error) {
	if a.store.guard.isDoubted() {
		return Forgotten{}, tier.Reject("%v", errUnmounted)
	}
	return f.run(ctx, blob.Interruptible(a.config.Store))
}

// Forget gives up a chain without a cluster. It cannot tell whether a cluster still has the shared slices, whose
// tier may even have lost them, so their copies stay unless the request includes them.
func Forget(ctx context.Context, store blob.Store, f Forgetting) (Forgotten, error) {
	done, err := f.run(ctx, store)
	if err != nil {
		return done, err
	}
	if f.WithSlices {
		return done, expireCopies(ctx, store, func() ([]tier.Object, error) { return nil, nil })
	}
	if users, err := store.List(ctx, usersDir); err != nil || len(users) > 0 {
		return done, err
	}
	copies, err := listCopies(ctx, store, "")
	done.KeptSlices = len(copies) > 0
	return done, err
}

func (f Forgetting) isUser(e blob.Entry) bool { return strings.HasPrefix(e.Name, f.Chain+"_") }

func (f Forgetting) run(ctx context.Context, store blob.Store) (done Forgotten, err error) {
	switch done.Chain = f.Chain; {
	case !IsChainName(f.Chain):
		return done, tier.Reject("%.200q is not the name of a chain; 'stela backup list' shows the names", f.Chain)
	case f.WithErased && !f.Delete:
		return done, tier.Reject("--with-erased has no effect without --delete; add that, or leave both out")
	}
	objects, err := listObjects(ctx, store, f.Chain+"/")
	if err != nil {
		return done, err
	}
	users, err := store.List(ctx, usersDir)
	users = slices.DeleteFunc(users, func(e blob.Entry) bool { return !f.isUser(e) })
	switch exists := len(objects[""]) > 0 || len(objects.keys()) > 0; {
	case err != nil:
	case exists && f.Delete:
		done.Deleted = true
		done.KeptErasures, err = f.deleteObjects(ctx, store, objects)
	case len(objects[pointsDir]) > 0, exists && len(users) == 0: // A running upload may leave a head in a moved chain's place.
		err = tier.Reject("chain %s is still in the location; to delete it with its %d restore points, add --delete", f.Chain, len(objects[pointsDir]))
	case len(users) == 0 && !f.WithSlices: // The slices may be all that an earlier request has left.
		err = tier.Reject("the location knows no chain %s; 'stela backup list' shows its chains", f.Chain)
	}
	for i := 0; err == nil && i < len(users); i++ {
		err = store.Delete(ctx, usersDir+users[i].Name)
	}
	return done, err
}

func (f Forgetting) deleteObjects(ctx context.Context, store blob.Store, objects listing) (keptErasures bool, err error) {
	staying, err := readHeads(ctx, store)
	if err != nil {
		return false, err
	}
	dir := f.Chain + "/"
	h := staying[dir]
	maps.DeleteFunc(staying, func(other string, h head) bool {
		return other == dir || f.WithErased || h.Newest == nil && !h.First.IsZero() // An expired chain restores nothing.
	})
	return areErasuresNeeded(objects[erasuresDir], staying), deleteChain(ctx, store, dir, h, staying)
}
