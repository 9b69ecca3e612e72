package tier

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// A cluster claims its location with an object in ownersDir, whose name it also stores in its metadata.
// Each attempt has its own name, so a Put that arrives late changes nothing.
const ownersDir = "owners/"

// ErrForeign is wrapped by the error for a location that holds somebody else's objects.
var ErrForeign = errors.New("give each cluster an empty directory or prefix of its own, and all its nodes the same --tier")

// CheckUnused fails unless a location is empty or has only been claimed by a cluster. It returns the
// ID of that claim, or "".
func CheckUnused(ctx context.Context, store blob.Store, cluster string) (id string, err error) {
	entries, err := store.List(ctx, "")
	if err != nil {
		return "", err
	}
	owners, err := listObjects(ctx, store, ownersDir)
	if err != nil {
		return "", err
	}
	for _, id = range owners {
		if owner, _, _ := strings.Cut(id, "."); owner != cluster {
			return "", fmt.Errorf("the tier's location belongs to cluster %q; %w", owner, ErrForeign)
		}
	}
	for _, e := range entries {
		if id == "" && e.Name != ownersDir && e.Name != "lost+found/" && !strings.HasPrefix(e.Name, ".") {
			return "", fmt.Errorf("the tier's location already holds %q; %w", e.Name, ErrForeign)
		}
	}
	return id, nil
}

// Claim marks an unused location as a cluster's, and returns the ID to store in its metadata.
func Claim(ctx context.Context, store blob.Store, cluster string) (string, error) {
	id, err := CheckUnused(ctx, store, cluster)
	if err != nil || id != "" {
		return id, err
	}
	id = fmt.Sprintf("%s.%016x", cluster, rand.Uint64())
	return id, PutOwner(ctx, store, id)
}

// PutOwner stores the object of a claim.
func PutOwner(ctx context.Context, store blob.Store, id string) error {
	return store.Put(ctx, ownersDir+id, []byte("A Stela cluster keeps its only copy of old records here.\n"))
}

// CheckOwner fails unless a location is the one with an ID.
func CheckOwner(ctx context.Context, store blob.Store, id string) error {
	owners, err := listObjects(ctx, store, ownersDir)
	switch {
	case err != nil || slices.Contains(owners, id):
		return err
	case len(owners) > 0:
		return fmt.Errorf("the tier's location has %q instead of this cluster's %s%s; %w", owners[0], ownersDir, id, ErrForeign)
	}
	return fmt.Errorf("the tier's location lacks %s%s; check --tier, and that a directory is mounted: %w", ownersDir, id, blob.ErrNotFound)
}

// listObjects returns the names in a directory, without partial files and those of file managers.
func listObjects(ctx context.Context, store blob.Store, dir string) (names []string, err error) {
	entries, err := store.List(ctx, dir)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name, ".") {
			names = append(names, e.Name)
		}
	}
	return names, err
}

// confirmShared fails unless a majority of the nodes can read a byte of an object. A node whose location
// is private, or a copy of the right one, thus never commits a slice.
func (t *Tier) confirmShared(ctx context.Context, key string, at int64) error {
	var request rpc.Writer
	request.Bytes([]byte(key))
	request.Int(at)
	nodes := t.config.Replication.Roster().Voters()
	if err := t.ask(ctx, nodes, len(nodes)/2+1, kinds.CallTierProbe, request, t.handleProbe); err != nil {
		return fmt.Errorf("most nodes cannot read what this node has uploaded; --tier must name the same bucket or shared directory on all: %w", err)
	}
	return nil
}

func (t *Tier) handleProbe(ctx context.Context, r *rpc.Reader, _ *rpc.Writer) error {
	key, at := string(r.Bytes()), r.Int()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := errNoLocation
	if t.config.Store != nil {
		err = t.config.Store.GetRange(ctx, key, at, make([]byte, 1))
	}
	if err != nil {
		return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	return nil
}

// ask calls the nodes in parallel, and succeeds as soon as enough of them have.
func (t *Tier) ask(ctx context.Context, nodes []int32, enough int, kind uint8, request rpc.Writer, local rpc.Handler) (failure error) {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	results := make(chan error, len(nodes))
	for _, node := range nodes {
		calls.Go(func() {
			var err error
			if node == t.config.Node {
				err = local(ctx, rpc.NewReader(request), new(rpc.Writer))
			} else {
				_, err = rpc.Call(ctx, t.config.Replication, node, kind, request)
			}
			if err != nil {
				err = fmt.Errorf("node %d: %s", node, err.Error()) // Its timeout is no interruption of this leader.
			}
			results <- err
		})
	}
	for range nodes {
		if err := <-results; err != nil {
			failure = err
		} else if enough--; enough == 0 {
			return nil
		}
	}
	return failure
}
