package tier

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/apierr"
	"github.com/stela-db/stela/server/layout"
	"github.com/stela-db/stela/server/meta"
	"github.com/stela-db/stela/server/rpc"
)

// A cluster claims its location with an object in ownersDir, whose name it also stores in its metadata.
// Each attempt has its own name, so a Put that arrives late changes nothing.
const (
	ownersDir   = "owners/"
	jobLocation = "location"
)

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

// watchLocation checks the location until Close. A foreign one stops a node that has just started, while
// its operator is still watching. Later it must not, because it would stop all nodes.
func (t *Tier) watchLocation() {
	var next time.Time
	for first := true; sleep.For(t.ctx, min(roundInterval, t.config.MarkInterval)) == nil; {
		cluster, formed := t.config.Replication.Cluster()
		view := t.config.View()
		claims := view.TierID() == "" && t.config.Replication.Group(record.Metadata).Leader().Node == t.config.Node && tieredTopic(view) != nil
		if !formed || !view.Supports(meta.FeatureLevels) || !claims && time.Now().Before(next) {
			continue
		}
		err := t.checkLocation(cluster, view.TierID(), claims)
		if first && (errors.Is(err, ErrForeign) || errors.Is(err, errNested)) {
			t.config.Fatal(err)
			return
		}
		if err == nil && view.TierID() != "" && !t.foundLocation.Load() {
			err = t.checkNewestSlices()
		}
		t.report(jobLocation, err)
		t.foundLocation.CompareAndSwap(false, err == nil)
		if first, next = false, time.Now().Add(t.config.MarkInterval); err != nil {
			next = time.Now().Add(t.config.MarkInterval / 6)
		}
		t.cache.recheckDamage()
	}
}

// Doubt says why this node may have been started with a wrong location, or is "". A rolling restart must
// not go on meanwhile.
func (t *Tier) Doubt() string {
	if t.config.Store == nil || t.foundLocation.Load() || !t.config.View().Supports(meta.FeatureLevels) {
		return ""
	}
	return "it has not found its tier, or the newest slices in it"
}

func (t *Tier) checkLocation(cluster, id string, claims bool) error {
	ctx, cancel := context.WithTimeout(t.ctx, requestTimeout)
	defer cancel()
	if id != "" {
		return t.checkOwnerAndCopy(ctx, id)
	}
	if claims || !t.checkedParents {
		if err := CheckParents(ctx, t.config.Store); err != nil {
			return fmt.Errorf("--tier: %w", err)
		}
		t.checkedParents = true
	}
	if !claims {
		_, err := CheckUnused(ctx, t.config.Store, cluster)
		return err
	}
	id, err := Claim(ctx, t.config.Store, cluster)
	if err == nil {
		err = t.confirmShared(ctx, ownersDir+id, 0)
	}
	if err != nil {
		return err
	}
	return t.config.Claim(ctx, id)
}

// checkNewestSlices tells the location from an outdated copy, which has the same owner.
func (t *Tier) checkNewestSlices() error {
	ctx, cancel := context.WithTimeout(t.ctx, requestTimeout)
	defer cancel()
	for shard := record.Shard(1); shard <= record.Shard(t.config.Replication.Shards()); shard++ {
		newest := Object{Shard: shard}
		err := layout.EachSlice(t.config.Index, shard, []byte{kinds.RowSlice}, func(s *layout.Slice) error {
			if s.Entry > newest.Slice.Entry {
				newest.Slice = *s
			}
			return nil
		})
		if err == nil && newest.Slice.Entry != 0 {
			err = t.config.Store.GetRange(ctx, newest.Key(), 0, make([]byte, 1))
		}
		var loss *Loss
		if IsLost(err) {
			loss, err = t.describeLoss(ctx, &newest, err)
		}
		if err != nil {
			return err
		}
		if loss != nil && loss.Problem != ProblemRewritten {
			return fmt.Errorf("%s is %s, so --tier may name an outdated copy; run 'stela tier verify'", loss.Key, loss.Problem)
		}
	}
	return nil
}

// confirmShared fails unless a majority of the nodes can read a byte of an object. A node whose location
// is private, or a copy of the right one, thus never commits a slice.
func (t *Tier) confirmShared(ctx context.Context, key string, at int64) error {
	var request rpc.Writer
	request.Bytes([]byte(key))
	request.Int(at)
	nodes := t.config.Replication.Voters()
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
