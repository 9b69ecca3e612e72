package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/server/backup"
)

const (
	// backedUpWithin is how much a disaster may lose while the store works.
	backedUpWithin = 30 * time.Second
	// shortRetention makes several chains begin and expire within a seed.
	shortRetention = 8 * time.Minute
	// expiryDelay is by how much an episode may delay the end of a chain.
	expiryDelay = 10 * time.Minute
)

// backups watches the continuous backup of a run, and lets its store fail.
type backups struct {
	run       *run
	store     *objectStore
	retention time.Duration
	random    *rand.Rand
	careless  *rand.Rand // nil unless an operator removes objects
	first     time.Time  // by which there was a point
	samples   []*sample
}

// backUp gives the nodes a continuous backup. It must be called before the first Boot.
func (r *run) backUp() *backups {
	b := &backups{run: r, store: newObjectStore(r.Seed), retention: shortRetention, random: rand.New(rand.NewPCG(r.Seed, 401))}
	if b.random.IntN(3) == 0 {
		b.retention = backup.DefaultRetention
	}
	r.cluster.store, r.cluster.backupRetention = b.store, b.retention
	return b
}

// during runs an episode, often with a fault of the store. That fault ends only after the episode,
// which thus shows that the cluster recovers without the store. Some episodes leave a sample.
func (b *backups) during(ctx context.Context, episode func() error) error {
	if b == nil {
		return episode()
	}
	fault, host := storeWorks, hostOf(b.run.cluster.machines[b.random.IntN(len(b.run.cluster.machines))].id)
	if b.random.IntN(3) > 0 {
		fault = storeFaults[b.random.IntN(len(storeFaults))]
		b.run.Faults[string(fault)]++
		b.run.logEvent("%s begins", fault)
	}
	b.store.setFault(fault, host)
	sampled := make(chan *sample, 1)
	if !b.first.IsZero() && b.random.IntN(3) == 0 {
		time.AfterFunc(time.Duration(b.random.Int64N(int64(30*time.Second))), func() {
			sampled <- &sample{at: time.Now(), known: b.run.work.history.copy()}
		})
	} else {
		sampled <- nil
	}
	if err := episode(); err != nil {
		return err
	}
	s := <-sampled
	if fault != storeCutOff { // Another node has to take over.
		b.store.setFault(storeWorks, "")
	}
	if fault == storeHangs {
		time.Sleep(storeTimeout)
	}
	since := time.Now()
	time.Sleep(backedUpWithin)
	b.store.setFault(storeWorks, "")
	objects := b.store.copy()
	if s != nil {
		b.samples = append(b.samples, s)
	}
	for _, s := range b.samples { // The later the objects, the more erasures a restore has to apply.
		if s.objects == nil || time.Since(s.at) < b.retention-clockError {
			s.objects, s.erased = objects, slices.DeleteFunc(slices.Clone(b.run.erased), func(p *person) bool { return p.erasedAt.IsZero() })
		}
	}
	if err := b.checkStore(ctx, objects, since); err != nil {
		return err
	}
	return b.removeObjects(ctx)
}

// checkStore checks that a backup reaches from its retention up to a time, and lacks what was erased
// long enough ago.
func (b *backups) checkStore(ctx context.Context, objects *objectStore, upTo time.Time) error {
	newest, err := backup.Open(ctx, storeClient{store: objects}, time.Time{})
	if err != nil {
		return fmt.Errorf("open the backup: %w", err)
	}
	if newest.Time.Before(upTo.Add(-clockError)) || newest.Time.After(time.Now().Add(clockError)) {
		return fmt.Errorf("the newest point of the backup is %v old", time.Since(newest.Time))
	}
	if b.first.IsZero() {
		b.first = newest.Time
	}
	oldest := slices.MaxFunc([]time.Time{b.first, time.Now().Add(clockError - b.retention)}, time.Time.Compare)
	if _, err := backup.Open(ctx, storeClient{store: objects}, oldest); err != nil {
		return fmt.Errorf("LOST: the backup does not reach %v back: %w", time.Since(oldest), err)
	}
	for _, p := range b.run.erased {
		if age := time.Since(p.erasedAt); !p.erasedAt.IsZero() && age > 2*b.retention+expiryDelay {
			if keys := objects.keysWith(p.secret()); len(keys) > 0 {
				return fmt.Errorf("the %s was erased %v ago, and is in the objects %v", p.secret(), age, keys)
			}
		}
	}
	return nil
}

// check verifies the backup and restores the samples, after the cluster has stopped.
func (b *backups) check(ctx context.Context, final *Final) error {
	b.store.setFault(storeCorrupts, "")
	if err := verifyBackup(ctx, b.store); err != nil {
		return err
	}
	for _, s := range b.samples {
		if err := s.check(ctx, b.run, final); err != nil {
			return fmt.Errorf("restore of the first point after %.3fs: %w", s.at.Sub(b.run.start).Seconds(), err)
		}
		b.run.Restores++
	}
	return nil
}

func verifyBackup(ctx context.Context, store *objectStore) error {
	result, err := backup.Verify(ctx, storeClient{store: store}, func(_, _ int64) {})
	if err != nil {
		return fmt.Errorf("verify the backup: %w", err)
	}
	if len(result.Problems) > 0 {
		return errors.New(strings.Join(result.Problems, "; "))
	}
	return nil
}
