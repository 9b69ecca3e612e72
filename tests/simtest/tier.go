package simtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/tier"
)

const (
	// firstTieredSeed begins the seeds whose topics are tiered.
	firstTieredSeed = 3_000_000_000

	simSlice     = 64 << 10
	markInterval = 10 * time.Second
	// sweptWithin is how long a leader may take to delete an orphan while nothing fails.
	sweptWithin = 5 * markInterval
	// coldWithin is how long due records may stay local while nothing fails.
	coldWithin = 3 * time.Second
)

// useTier gives the nodes an empty tier. It must be called before the first Boot and NewWorkload.
func (c *Cluster) useTier(seed uint64) {
	c.tier = newObjectStore(^seed)
	c.tierConfigs = map[string]string{"remote.storage.enable": "true", "local.retention.ms": "0", "segment.ms": "1"}
}

// tierOf returns the configuration of a client's store, which may be nil.
func tierOf(client storeClient) server.Tier {
	if client.store == nil {
		return server.Tier{}
	}
	return server.Tier{Location: "tier", Store: client, Grace: cmp.Or(client.store.grace, -1), SliceBytes: simSlice, MarkInterval: markInterval}
}

// restoreConfig is for a restore to a machine. It gives a cluster that has a tier a new one.
func (c *Cluster) restoreConfig(id int32) server.RestoreConfig {
	if c.tier != nil {
		c.tier = newObjectStore(0)
	}
	return server.RestoreConfig{
		Data: dataFolder, Storage: c.Disk(id).StartProcess(), Logger: c.logger, Tier: tierOf(storeClient{store: c.tier}),
		Unerased: new(func(string, backup.Erasure) error { return nil }), // Some points precede a conversion.
	}
}

// another returns a cluster with empty disks and a network of its own, whose nodes have the same --tier.
func (c *Cluster) another(nodes int, name string) *Cluster {
	other := NewCluster(nodes, c.shards, c.logger.With("cluster", name))
	other.tier, other.tierConfigs = c.tier, c.tierConfigs
	return other
}

// waitsForTier reports whether a node has given up its start for a good reason, so that its supervisor
// starts it again.
func (c *Cluster) waitsForTier(err error, started time.Time) bool {
	return err != nil && c.tier != nil && c.tier.hasFailedSince(started) && strings.Contains(err.Error(), "cold events are in the tier")
}

// tiered adds the configs that make a topic tiered, if the cluster has a tier.
func (w *Workload) tiered(configs map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, w.tierConfigs)
	maps.Copy(all, configs)
	return all
}

// tieredForAdmin is tiered for the configs of kadm.
func (w *Workload) tieredForAdmin(configs map[string]*string) map[string]*string {
	all := map[string]*string{}
	for name, value := range w.tierConfigs {
		all[name] = &value
	}
	maps.Copy(all, configs)
	return all
}

// tiering lets the tier of a run fail, and reads old records meanwhile.
type tiering struct {
	run     *run
	random  *rand.Rand
	archive *archive // nil before the first episode
}

func (r *run) useTier() *tiering {
	t := &tiering{run: r, random: rand.New(rand.NewPCG(r.Seed, 700))}
	r.cluster.useTier(r.Seed)
	r.cluster.tier.grace = time.Duration(r.Seed%2) * markInterval
	maps.Copy(r.cluster.tierConfigs, map[string]string{
		"local.retention.ms": []string{"0", "3000", "60000"}[t.random.IntN(3)], "segment.bytes": "4096", "segment.ms": "300000",
	})
	if r.Seed%4 == 1 { // Records may stay local for long enough to be gathered, also while they are due.
		r.cluster.tierConfigs["segment.ms"] = "1200000"
	}
	return t
}

// during runs an episode, often with a fault of the tier. That fault ends by itself, because erasures and
// rebuilds of an index wait for the tier.
func (t *tiering) during(ctx context.Context, episode func() error) (err error) {
	if t == nil {
		return episode()
	}
	r, store := t.run, t.run.cluster.tier
	if t.archive == nil {
		if t.archive, err = r.work.newArchive(ctx); err != nil {
			return err
		}
	}
	if err := t.archive.write(ctx); err != nil {
		return err
	}
	fault, host := storeWorks, hostOf(r.cluster.machines[t.random.IntN(len(r.cluster.machines))].id)
	if t.random.IntN(3) > 0 {
		fault = storeFaults[t.random.IntN(len(storeFaults))]
		r.Faults["tier-"+string(fault)]++
	}
	checked := make(chan error, 1)
	go func() { // ends by readWithin
		sleepRandom(t.random, 20*time.Second)
		lasts := time.Duration(t.random.Int64N(int64(time.Minute)))
		r.logEvent("the tier has the fault %q for %v", fault, lasts)
		ended := store.failFor(fault, host, lasts)
		sleepRandom(t.random, 30*time.Second)
		err := t.archive.check(ctx)
		<-ended
		checked <- err
	}()
	if err := episode(); err != nil {
		return err
	}
	if err = <-checked; fault == storeHangs {
		time.Sleep(storeTimeout)
	}
	return err
}

// checkSlices compares the tier with the indexes of the stopped nodes. before is a copy of the tier from
// when all of them ran. The nodes get another run to delete the newest orphans.
func (r *run) checkSlices(before *objectStore) error {
	c := r.cluster
	defer func() { addCounts(r.Tier, c.tier.copy().counts) }()
	orphans, err := c.findOrphans(before)
	if err != nil || len(orphans) == 0 {
		return err
	}
	if err := c.AwaitQuiescence(); err != nil {
		return err
	}
	time.Sleep(3 * sweptWithin) // The leaders may move at first.
	before = c.tier.copy()
	if err := c.StopAll(); err != nil {
		return err
	}
	left, err := c.findOrphans(before)
	if left = slices.DeleteFunc(left, func(key string) bool { return !slices.Contains(orphans, key) }); len(left) > 0 {
		return fmt.Errorf("%d objects without a row stay in the tier, such as %s", len(left), left[0])
	}
	return err
}

// findOrphans returns the slices that no node knows. It fails if the object of any row is missing or damaged.
func (c *Cluster) findOrphans(before *objectStore) ([]string, error) {
	objects, named := c.tier.copy().objects, map[string]bool{}
	maps.Copy(objects, before.objects)
	for _, m := range c.machines {
		needed, err := c.neededObjects(m)
		if err != nil {
			return nil, err
		}
		for _, object := range needed {
			key := object.Key()
			named[key] = true
			if err := tier.Check(&object.Slice, objects[key]); err != nil {
				return nil, fmt.Errorf("LOST: node %d needs the object %s: %w", m.id, key, err)
			}
		}
	}
	if len(named) == 0 {
		return nil, errors.New("no record has reached the tier")
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(objects)), func(key string) bool { return named[key] || !isSlice(key) }), nil
}

func (c *Cluster) neededObjects(m *machine) ([]tier.Object, error) {
	fs := m.disk.StartProcess()
	db, err := index.Open(index.Config{FS: fs, Dir: fs.PathJoin(dataFolder, "index")})
	if err != nil {
		return nil, err
	}
	objects, err := tier.Objects(db, 1, record.Shard(c.shards+c.addedShards))
	return objects, errors.Join(err, db.Close())
}

func isSlice(key string) bool { return strings.HasPrefix(key, "shard-") }

func addCounts(sum, counts map[string]int) {
	for name, n := range counts {
		sum[name] += n
	}
}
