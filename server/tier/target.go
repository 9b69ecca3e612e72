package tier

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// restoringDir has one object while a restore fills a location. Only that object entitles the restore to
// delete there, so a copy of its unfinished directory cannot harm the cluster that it has become.
const restoringDir = "restoring/"

var errNested = errors.New("the location lies within a cluster's tier, and would be lost or deleted with it; name one outside it")

// A Target is the location that a restore fills.
type Target struct {
	Store blob.Store
	Token string // the same for all attempts of the restore
}

// Check fails unless the location is empty or reserved for this restore.
func (t Target) Check(ctx context.Context) error {
	tokens, err := listObjects(ctx, t.Store, restoringDir)
	if err != nil || slices.Equal(tokens, []string{t.Token}) {
		return err
	}
	return t.walk(ctx, "", func(key string, _ int64) error {
		if strings.HasPrefix(path.Base(key), ".") {
			return nil
		}
		return fmt.Errorf("--tier already holds %q, which another cluster may need, so do not empty it; %w", key, ErrForeign)
	})
}

// Reserve keeps clusters and other restores away until Release. It must follow Check.
func (t Target) Reserve(ctx context.Context) error {
	if err := t.Store.Put(ctx, restoringDir+t.Token, []byte("'stela restore' is filling this location.\n")); err != nil {
		return err
	}
	return t.Check(ctx)
}

// Release ends the reservation.
func (t Target) Release(ctx context.Context) error { return t.Store.Delete(ctx, restoringDir+t.Token) }

// Keep deletes what earlier attempts have stored except for some objects, and returns those that are missing.
func (t Target) Keep(ctx context.Context, wanted []Object) (missing []Object, err error) {
	sizes := make(map[string]int64, len(wanted))
	for i := range wanted {
		sizes[wanted[i].Key()] = int64(wanted[i].Slice.Bytes)
	}
	err = t.walk(ctx, "", func(key string, bytes int64) error {
		size, isWanted := sizes[key]
		if size == bytes {
			delete(sizes, key)
		}
		if isWanted || !strings.HasPrefix(key, ownersDir) && !strings.HasPrefix(strings.TrimPrefix(key, "marks/"), "shard-") {
			return nil
		}
		return t.Store.Delete(ctx, key)
	})
	return slices.DeleteFunc(wanted, func(o Object) bool { return sizes[o.Key()] == 0 }), err
}

// Claim makes the location a cluster's, and returns the ID to store in its metadata.
func (t Target) Claim(ctx context.Context, cluster string) (string, error) {
	id := cluster + "." + t.Token
	return id, PutOwner(ctx, t.Store, id)
}

// walk visits the objects below a directory, except those that belong to a file system.
func (t Target) walk(ctx context.Context, dir string, visit func(key string, bytes int64) error) error {
	entries, err := t.Store.List(ctx, dir)
	for _, e := range entries {
		switch {
		case err != nil:
		case !strings.HasSuffix(e.Name, "/"):
			err = visit(dir+e.Name, e.Bytes)
		case e.Name != "lost+found/" && !strings.HasPrefix(e.Name, "."):
			err = t.walk(ctx, dir+e.Name, visit)
		}
	}
	return err
}

var ownerName = regexp.MustCompile(`^[\w-]+\.[a-z0-9]{16}$`)

// CheckOutside fails if a location is a tier or lies below one, as far as the permissions tell. It accepts nil.
func CheckOutside(ctx context.Context, store blob.Store) error {
	for ; store != nil; store = blob.Parent(store) {
		owners, err := listObjects(ctx, blob.Interruptible(store), ownersDir)
		if errors.Is(err, blob.ErrGaveUp) {
			return err
		}
		if slices.ContainsFunc(owners, ownerName.MatchString) {
			return errNested
		}
	}
	return nil
}

// CheckParents fails if the location for a new tier lies below a tier or a backup, as far as the permissions tell.
func CheckParents(ctx context.Context, store blob.Store) error {
	// The parents may hold millions of other objects.
	listing, cancel := context.WithTimeout(ctx, requestTimeout/4)
	defer cancel()
	for parent, up := blob.Parent(store), "../"; parent != nil; parent, up = blob.Parent(parent), up+"../" {
		names, _ := listObjects(listing, blob.Interruptible(parent), "")
		if i := slices.IndexFunc(names, layout.IsChainDir); i >= 0 {
			return fmt.Errorf("the location lies within that of the backup %q, and would be deleted with it; name another location", up+names[i])
		}
	}
	return CheckOutside(ctx, blob.Parent(store))
}

// CheckRemains fails if a location has something that no tier would have left there.
func CheckRemains(ctx context.Context, store blob.Store) error {
	names, err := listObjects(ctx, store, "")
	for _, name := range names {
		if !strings.HasPrefix(name, "shard-") && !slices.Contains([]string{ownersDir, restoringDir, "marks/", "lost+found/"}, name) {
			return fmt.Errorf("--tier already holds %q, which is no part of a tier; name the nodes' location, or an empty one", name)
		}
	}
	return err
}
