package simtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/server/backup"
)

const (
	// withCarelessStore names an operator who removes objects of the continuous backup.
	withCarelessStore = "careless-store"
	// lossNoticedWithin is how long the health may miss a lost object. The nodes save requests by
	// pausing for laterPerObject longer with each object that they list.
	lossNoticedWithin = 45 * time.Second
	laterPerObject    = 5 * time.Millisecond
	// replacedWithin is how long the nodes may then take to upload a new chain.
	replacedWithin = 2 * time.Minute
)

// removeObjects sometimes removes objects of the newest chain. The cluster must become healthy again, and a
// backup that is reported healthy must restore. The objects then return, for the checks of earlier points.
func (b *backups) removeObjects(ctx context.Context) error {
	if b.careless == nil || b.careless.IntN(8) > 0 {
		return nil
	}
	newest, err := backup.Open(ctx, storeClient{store: b.store}, time.Time{})
	if err != nil {
		return fmt.Errorf("open the backup: %w", err)
	}
	removed, looksMoved := b.store.removeSome(newest.Chain(), b.careless, b.run.tiering != nil && b.run.Seed%10 == 5)
	keys := slices.Sorted(maps.Keys(removed))
	b.run.Faults[withCarelessStore]++
	objects := len(b.store.copy().objects)
	b.run.logEvent("an operator removes %v, and leaves %d objects", keys, objects)
	defer b.store.putBack(removed)
	time.Sleep(lossNoticedWithin + laterPerObject*time.Duration(objects))
	err = b.awaitHealth(ctx)
	// Only the operator knows whether a chain that looks moved still needs its slices.
	asksOperator := err != nil && looksMoved && strings.Contains(err.Error(), "stela backup forget "+path.Clean(newest.Chain()))
	if err != nil && !asksOperator {
		return fmt.Errorf("after the removal of %v: %w", keys, err)
	}
	now := sample{at: time.Now(), objects: b.store.copy()}
	if _, err := now.restore(ctx, b.run.cluster.another(1, "restored")); err != nil {
		return fmt.Errorf("LOST: the cluster is healthy without %v, and its backup does not restore: %w", keys, err)
	}
	if !asksOperator {
		return nil
	}
	b.run.Faults["chain-looks-moved"]++
	b.store.putBack(maps.Clone(removed))
	clear(removed)
	return b.awaitHealth(ctx)
}

func (b *backups) awaitHealth(ctx context.Context) error {
	for deadline := time.Now().Add(replacedWithin); ; time.Sleep(time.Second) {
		if err := b.run.cluster.NewWorkload(nil, 0).checkHealthy(ctx); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// removeSome removes and returns up to three objects of a chain, and withStart also its head and its first
// point. A chain without those two looks as if it had been moved away.
func (s *objectStore) removeSome(chain string, random *rand.Rand, withStart bool) (removed map[string][]byte, looksMoved bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(s.objects)), func(key string) bool { return !strings.HasPrefix(key, chain) })
	head := slices.Index(keys, path.Join(chain, "chain"))
	firstPoint := slices.IndexFunc(keys, func(key string) bool { return path.Dir(key) == path.Join(chain, "points") })
	chosen := random.Perm(len(keys))[:1+random.IntN(3)]
	if withStart {
		chosen = append(chosen, head, firstPoint)
	}
	removed = map[string][]byte{}
	for i, key := range keys {
		if slices.Contains(chosen, i) {
			removed[key] = s.objects[key]
			delete(s.objects, key)
		}
	}
	return removed, slices.Contains(chosen, head) && slices.Contains(chosen, firstPoint)
}

// putBack adds the objects that the nodes have not written again.
func (s *objectStore) putBack(objects map[string][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.Copy(objects, s.objects)
	s.objects = objects
}

// checkHealthy returns the summary of the cluster's health as an error, unless that is good.
func (w *Workload) checkHealthy(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+w.httpAddresses[0]+"/v1/cluster/health", nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return w.network.Dial(ctx, address) },
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	var health struct{ Status, Summary string }
	if err := json.NewDecoder(response.Body).Decode(&health); err != nil || isHealthy(health.Status, health.Summary) {
		return err
	}
	return errors.New(health.Summary)
}
