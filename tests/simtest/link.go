package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server/backup"
)

// These scenarios run only if they are named.
const (
	withLink      = "link"       // three migrations
	withShortLink = "link-short" // one brief migration
)

// A linkRun moves topics from a second cluster to the run's own, the target.
type linkRun struct {
	*run
	source   *Cluster
	from, to *Workload
	phase    time.Duration // the longest pause between two steps of a migration

	migrations []*migration
}

func (r *run) runLink(ctx context.Context, migrations int, phase time.Duration) error {
	c := NewCluster(3, 1+int(r.Seed%3), r.cluster.logger.With("cluster", "target"))
	c.useTier(r.Seed)
	c.RelocateSoon()
	if r.Seed%4 != 0 {
		c.SnapshotOften()
	}
	c.store, c.backupRetention = newObjectStore(r.Seed), backup.DefaultRetention
	source := NewCluster(1, 1, r.cluster.logger.With("cluster", "source"))
	if r.Seed%5 == 0 {
		source = NewCluster(3, 2, source.logger)
	}
	l := &linkRun{
		run:    &run{Result: r.Result, cluster: c, random: rand.New(rand.NewPCG(r.Seed, 800)), start: r.start, progress: r.progress},
		source: source, from: source.NewWorkload(nil, 0), to: c.NewWorkload(nil, 0), phase: phase,
	}
	defer func() { r.Violations = slices.Concat(r.Violations, c.Problems(), source.Problems()) }()
	if err := errors.Join(source.AwaitQuiescence(), c.AwaitQuiescence()); err != nil {
		return err
	}
	for number := range migrations {
		if err := l.migrate(ctx, number); err != nil {
			return err
		}
	}
	return inTurn(ctx, l.checkCold, l.checkRebuilt, l.checkRestored)
}

func (l *linkRun) count(event string) {
	l.logEvent("%s", event)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Faults[event]++
}

// repeat calls step after random pauses. stop waits for a step that has begun. An error of a step
// ends the migration.
func (m *migration) repeat(ctx context.Context, pause time.Duration, step func(context.Context, *rand.Rand) error) (stop func()) {
	random := rand.New(rand.NewPCG(m.random.Uint64(), 801))
	repeating, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for sleep.For(repeating, upTo(random, pause)) == nil {
			if err := step(ctx, random); err != nil {
				m.fail(err)
			}
		}
	})
	return func() { cancel(); running.Wait() }
}

func upTo(random *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(1 + random.Int64N(int64(most)))
}

// disturb runs one or two simultaneous faults in the target.
func (l *linkRun) disturb(_ context.Context, random *rand.Rand) error {
	kinds := slices.DeleteFunc(faults(), func(f fault) bool { return f.calm }) // These need the usual workload.
	if random.IntN(3) == 0 {
		// Requests that arrive late are the link's greatest danger.
		kinds = []fault{{"clients-cut-off", scopeOneNode, false, cutOffClients}, {"pause", scopeOneNode, false, pauseProcess}}
	}
	chosen := []fault{kinds[random.IntN(len(kinds))], kinds[random.IntN(len(kinds))]}
	if chosen[0].scope == scopeAllNodes || chosen[1].scope != scopeOneNode || random.IntN(2) == 0 {
		chosen = chosen[:1]
	}
	errs := make([]error, len(chosen))
	var running sync.WaitGroup
	for i, f := range chosen {
		own := rand.New(rand.NewPCG(random.Uint64(), 802))
		running.Go(func() { errs[i] = l.inject(f, own) })
	}
	running.Wait()
	return errors.Join(append(errs, l.cluster.AwaitQuiescence())...)
}

// cutOffClients often lasts until the link gives up a write.
func cutOffClients(c *Cluster, random *rand.Rand) (string, error) {
	id, free := c.claim(random)
	defer free()
	if id == 0 {
		return noFreeNode, nil
	}
	defer c.partition(id, []string{clientHost})()
	sleepRandom(random, 100*time.Second)
	return fmt.Sprintf("no client reached node %d", id), nil
}

// fillSegments makes the target move the placed batches out of their segments.
func (l *linkRun) fillSegments(ctx context.Context) error {
	c := l.to.stela()
	defer c.Close()
	topic := client.Topic{Name: trimmedTopic, Partitions: 1, Configs: map[string]string{"retention.bytes": fmt.Sprint(trimmedBytes)}}
	return errors.Join(retryCall(ctx, func(ctx context.Context) error { return c.CreateTopics(ctx, topic) }), l.to.Fill(ctx, "filler"))
}

func (l *linkRun) checkAll(ctx context.Context, c *Cluster, after string) error {
	for _, m := range l.migrations {
		if err := errors.Join(m.checkCopies(ctx, c.NewWorkload(nil, 0)), m.imported.check(ctx, c)); err != nil {
			return fmt.Errorf("after %s: %w", after, err)
		}
	}
	return nil
}

func (l *linkRun) checkCold(ctx context.Context) error {
	for _, m := range l.migrations {
		if err := m.tiered.awaitCold(ctx, l.to); err != nil {
			return err
		}
	}
	return l.checkAll(ctx, l.cluster, "tiering")
}

func (l *linkRun) checkRebuilt(ctx context.Context) error {
	for _, m := range l.cluster.machines {
		l.cluster.Kill(m.id)
		if err := errors.Join(m.disk.RemoveFolders("index"), l.cluster.AwaitQuiescence()); err != nil {
			return fmt.Errorf("rebuild the index: %w", err)
		}
	}
	return l.checkAll(ctx, l.cluster, "rebuilding the indexes")
}

func (l *linkRun) checkRestored(ctx context.Context) error {
	time.Sleep(backedUpWithin)
	if err := l.cluster.StopAll(); err != nil {
		return err
	}
	c, newest := l.cluster.another(1, "restored"), &sample{at: time.Now(), objects: l.cluster.store.copy()}
	if _, err := newest.restore(ctx, c); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	if err := c.AwaitQuiescence(); err != nil {
		return err
	}
	l.Restores++
	addCounts(l.Tier, l.cluster.tier.copy().counts)
	defer func() { l.Violations = append(l.Violations, c.Problems()...) }()
	return errors.Join(l.checkAll(ctx, c, "a restore"), c.StopAll(), l.source.StopAll())
}
