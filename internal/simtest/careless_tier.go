package simtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/tier"
)

// startWithWrongTier gives a node no tier, an empty one, and that of another cluster. It must change neither.
func (d *drillRun) startWithWrongTier(ctx context.Context) error {
	empty, foreign := newObjectStore(0), newObjectStore(0)
	if _, err := tier.Claim(ctx, storeClient{store: foreign}, "other"); err != nil {
		return err
	}
	for _, store := range []*objectStore{nil, empty, foreign} {
		if err := d.leadWith(ctx, store, noticedWithin); err != nil {
			return err
		}
	}
	if len(empty.copy().objects) != 0 || len(foreign.copy().objects) != 1 {
		return errors.New("a node has changed a location that is not its cluster's")
	}
	return nil
}

// startWithCopiedTier gives a node a copy of the tier, for longer than a shard remembers its marks. Deletions
// must work again afterwards.
func (d *drillRun) startWithCopiedTier(ctx context.Context) error {
	if err := d.leadWith(ctx, d.cluster.tier.copy(), time.Duration([]int{2, 2, 2, 35}[d.run.Seed%4])*markInterval); err != nil {
		return err
	}
	return inTurn(ctx, d.awaitCold, d.check, d.trim, d.awaitDeletion)
}

// leadWith runs the preferred leader of trimmedTopic with another tier for a while. The cluster must take
// writes, and the node must exit unless the health reports the mistake.
func (d *drillRun) leadWith(ctx context.Context, store *objectStore, lasts time.Duration) error {
	c := d.cluster
	leader, err := d.electPreferred(ctx)
	if err == nil {
		err = c.Stop(leader)
	}
	if err != nil {
		return err
	}
	m := c.machine(leader)
	m.flags = func(config *server.Config) { config.Tier = tierOf(storeClient{store: store}) }
	d.tryBoot(m)
	if time.Sleep(noticedWithin); d.isUp(m) {
		_, err = d.electPreferred(ctx)
	}
	if err := errors.Join(err, d.add(ctx)); err != nil {
		return err
	}
	if time.Sleep(lasts); d.isUp(m) {
		err = d.awaitWarning(ctx, "--tier")
	}
	m.flags = nil
	c.Kill(leader)
	return errors.Join(err, c.AwaitQuiescence())
}

func (d *drillRun) electPreferred(ctx context.Context) (leader int32, err error) {
	err = d.run.work.withKafka(func(c *kgo.Client) error {
		admin := kadm.NewClient(c)
		return retry(ctx, func() error {
			topics, err := admin.ListTopics(ctx, trimmedTopic)
			p := topics[trimmedTopic].Partitions[0]
			if leader = p.Leader; err != nil || len(p.Replicas) > 0 && leader == p.Replicas[0] {
				return err
			}
			_, err = admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, topics.TopicsSet())
			return errors.Join(fmt.Errorf("node %d leads instead of the first of %v", leader, p.Replicas), err)
		})
	})
	return leader, err
}

// awaitWarning waits until the cluster's health has a problem with a text.
func (d *drillRun) awaitWarning(ctx context.Context, text string) error {
	ctx, cancel := context.WithTimeout(ctx, replacedWithin)
	defer cancel()
	return retry(ctx, func() error {
		if health := fmt.Sprint(d.run.work.checkHealthy(context.WithoutCancel(ctx))); !strings.Contains(health, text) {
			return fmt.Errorf("the health does not mention %q: %s", text, health)
		}
		return nil
	})
}

// startCopyOfCluster runs copies of all data directories, or a recovery of one, against the original's tier.
// The copy trims records that the original needs, and does not know the original's new slices.
func (d *drillRun) startCopyOfCluster(ctx context.Context) (err error) {
	c := d.cluster
	copied, recovers := d.fork(c.another(len(c.machines), "copy")), d.run.Seed/2%2 == 1
	time.Sleep(coldWithin)
	d.killAll()
	for _, m := range c.machines {
		if !recovers {
			err = errors.Join(err, copied.cluster.Disk(m.id).Restore(m.disk.Backup(dataFolder)))
		} else if m.id == 1 {
			_, err = copied.cluster.recoverFrom(m.id, m.disk.Backup(dataFolder))
		}
	}
	if err := errors.Join(err, inTurn(ctx, copied.settle, copied.trim, d.settle, copied.produce, d.add, d.awaitCold)); err != nil {
		return err
	}
	time.Sleep(sweptWithin)
	err = inTurn(ctx, d.check, copied.checkTrimmed, func(ctx context.Context) error { return d.awaitWarning(ctx, "a copy") })
	copied.killAll()
	d.deleteMarks()
	return err
}

// deleteMarks does what the warning about a copy says.
func (d *drillRun) deleteMarks() {
	store := d.cluster.tier
	store.mu.Lock()
	defer store.mu.Unlock()
	maps.DeleteFunc(store.objects, func(key string, _ []byte) bool { return strings.HasPrefix(key, "marks/") })
}

// startImage trims and erases records in an exact image of the stopped cluster, which nothing tells from a restart.
func (d *drillRun) startImage(ctx context.Context) (err error) {
	c := d.cluster
	image := d.fork(c.another(len(c.machines), "image"))
	p := &person{stream: "imaged"}
	err = errors.Join(p.write(ctx, d.run.work, "first"), p.write(ctx, d.run.work, "second"))
	time.Sleep(coldWithin)
	d.killAll()
	for _, m := range c.machines {
		err = errors.Join(err, image.cluster.Disk(m.id).Restore(m.disk.Backup(dataFolder)))
	}
	c.tier.grace = time.Hour
	err = errors.Join(err, inTurn(ctx, image.settle, image.trim))
	err = errors.Join(err, p.eraseNow(ctx, image.run, true))
	time.Sleep(3 * sweptWithin)
	image.killAll()
	c.tier.grace = 0
	d.deleteMarks()
	return errors.Join(err, d.settle(ctx), p.eraseNow(ctx, d.run, true), p.check(ctx, d.run))
}

// restoreBeside restores a point whose slices the running original has deleted. The operator first names the
// original's tier, to the restore and then to the node.
func (d *drillRun) restoreBeside(ctx context.Context) error {
	time.Sleep(time.Minute) // See rollbackRun.create.
	c := d.cluster.another(1, "restored")
	restored, point, m := d.fork(c), time.Now(), c.machines[0]
	time.Sleep(time.Second)
	if err := inTurn(ctx, d.trim, d.awaitDeletion, d.add); err != nil {
		return err
	}
	time.Sleep(time.Minute) // The nodes look for expired copies meanwhile.
	if err := d.restoreTo(ctx, c, point); err != nil {
		return err
	}
	m.flags = func(config *server.Config) { config.Tier = tierOf(storeClient{store: d.cluster.tier}) }
	restored.tryBoot(m)
	if time.Sleep(noticedWithin); restored.isUp(m) {
		return errors.New("a restored node runs with the original's tier")
	}
	m.flags = nil
	return errors.Join(inTurn(ctx, restored.settle, restored.check, restored.add, restored.awaitCold), c.StopAll())
}

func (d *drillRun) restoreTo(ctx context.Context, c *Cluster, point time.Time) error {
	from, err := backup.Open(ctx, storeClient{store: d.cluster.store.copy()}, point)
	if err != nil {
		return err
	}
	config := c.restoreConfig(1)
	config.Tier = tierOf(storeClient{store: d.cluster.tier})
	if _, err := server.Restore(ctx, from, config); err == nil {
		return errors.New("a restore has written to the original's tier")
	}
	c.Disk(1).Wipe()
	defer c.Disk(1).Detach()
	_, err = server.Restore(ctx, from, c.restoreConfig(1))
	return err
}
