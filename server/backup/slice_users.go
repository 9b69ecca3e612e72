package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/blob"
)

// usersDir has an object CHAIN_LIST for each chain that uses the shared copies, which its expiry or Forget removes.
// A chain that was moved away thus keeps its copies. The list, or else its first point, tells it from what a running
// upload leaves in its place.
const usersDir = slicesDir + "chains/"

// register follows the upload of a list.
func (c *chain) register(ctx context.Context, list string) error {
	if !c.head.Continuous || c.slices.registered {
		return nil
	}
	err := c.store.Put(ctx, usersDir+strings.TrimSuffix(c.dir, "/")+"_"+list, []byte("This chain needs objects in slices/.\n"))
	c.slices.registered = err == nil
	return err
}

// unregister precedes the deletion of a chain's lists.
func unregister(ctx context.Context, store blob.Store, chain string, h head, objects listing) error {
	lists, hasFirst := objects[listsDir], slices.Contains(objects.keys(), pointKey(h.First))
	if len(lists) == 0 {
		return nil
	}
	users, err := store.List(ctx, usersDir)
	for _, user := range users {
		name, list, _ := strings.Cut(user.Name, "_")
		if err == nil && name+"/" == chain && (hasFirst || slices.ContainsFunc(lists, func(e blob.Entry) bool { return e.Name == list })) {
			err = store.Delete(ctx, usersDir+user.Name)
		}
	}
	return err
}

// findAbsentUser describes a registered chain that has left the location, or returns "".
func findAbsentUser(ctx context.Context, store blob.Store) (problem string, err error) {
	users, err := store.List(ctx, usersDir)
	exists := func(key string) bool {
		failure := store.GetRange(ctx, key, 0, make([]byte, 1))
		if !errors.Is(failure, blob.ErrNotFound) {
			err = errors.Join(err, failure)
		}
		return failure == nil
	}
	for _, user := range users {
		name, list, _ := strings.Cut(user.Name, "_")
		if err != nil || !IsChainName(name) || exists(name+"/"+headKey) && exists(name+"/"+listsDir+list) {
			continue
		}
		var h head
		if downloadJSON(ctx, store, name+"/", headKey, &h) == nil && exists(name+"/"+pointKey(h.First)) {
			continue
		}
		if exists(usersDir + user.Name) { // Otherwise it has just expired.
			return fmt.Sprintf("the backup's chain %s was moved or deleted, so nothing in slices/ expires, not even erased events; "+
				"if you keep that chain, copy slices/ beside it; then run 'stela backup forget %[1]s'", name), err
		}
	}
	return "", err
}

func (a *Archiver) noteAbsentUser(ctx context.Context) {
	if !a.config.Source.hasTier() {
		return
	}
	if problem, err := findAbsentUser(ctx, a.store); err == nil { // The expiry reports errors.
		a.warn(&a.status.absentChain, problem)
	}
}
