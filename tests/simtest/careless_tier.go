package simtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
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
		if err := d.restartWith(ctx, store, store == empty); err != nil {
			return err
		}
	}
	if err := d.leadWith(ctx, empty, 0); err != nil {
		return err
	}
	if len(empty.copy().objects) != 0 || len(foreign.copy().objects) != 1 {
		return errors.New("a node has changed a location that is not its cluster's")
	}
	return nil
}

// switchToCopiedTier gives a leader a copy of the tier, at times for longer than a shard remembers its marks.
// Deletions must work again afterwards.
func (d *drillRun) switchToCopiedTier(ctx context.Context) error {
	if err := d.leadWith(ctx, d.cluster.tier.copy(), time.Duration([]int{0, 0, 0, 35}[d.run.Seed%4])*markInterval); err != nil {
		return err
	}
	return inTurn(ctx, d.awaitCold, d.check, d.trim, d.awaitDeletion)
}

// restartWith starts a node with another tier. The cluster must take writes, and the node must exit unless it
// may run. The health then has to report the mistake.
func (d *drillRun) restartWith(ctx context.Context, store *objectStore, mayRun bool) error {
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
	time.Sleep(noticedWithin)
	switch err = d.add(ctx); {
	case err != nil || !d.isUp(m):
	case mayRun:
		err = d.awaitWarning(ctx, "--tier")
	default:
		err = errors.New("a node runs without a tier, or with that of another cluster")
	}
	m.flags = nil
	c.Kill(leader)
	return errors.Join(err, c.AwaitQuiescence())
}

// leadWith mounts another store under the running leader of trimmedTopic, and writes after an idle time.
// Another node must take over the uploads and the cold reads, and the health must report the mistake.
func (d *drillRun) leadWith(ctx context.Context, store *objectStore, idle time.Duration) error {
	leader, err := d.electPreferred(ctx)
	if err != nil {
		return err
	}
	time.Sleep(coldWithin) // The leader's next mark is then some seconds away.
	d.cluster.tier.mounts.Store(hostOf(leader), store)
	time.Sleep(idle)
	err = inTurn(ctx, d.produce, d.add, d.awaitCold, d.check, func(ctx context.Context) error { return d.awaitWarning(ctx, "--tier") })
	d.cluster.Kill(leader) // Its cache would hide a slice that only the other store has.
	d.cluster.tier.mounts.Clear()
	return errors.Join(err, d.settle(ctx))
}

// skipSecondCopy starts all nodes with an outdated copy of the tier, and then returns to the complete one.
func (d *drillRun) skipSecondCopy(ctx context.Context) error {
	c, outdated := d.cluster, d.cluster.tier.copy()
	err := inTurn(ctx, d.add, d.awaitCold)
	err = errors.Join(err, c.StopAll())
	for _, m := range c.machines {
		c.tier.mounts.Store(hostOf(m.id), outdated)
	}
	defer c.tier.mounts.Clear()
	before := outdated.copy().objects
	err = errors.Join(err, inTurn(ctx, d.settle, d.add), d.awaitWarning(ctx, "outdated copy"))
	if time.Sleep(markInterval); !maps.EqualFunc(before, outdated.copy().objects, bytes.Equal) {
		return errors.Join(err, errors.New("a node has changed an outdated copy of the tier"))
	}
	return err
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
	return errors.Join(err, d.adopt(ctx))
}

// adopt does what the warning about a copy says.
func (d *drillRun) adopt(ctx context.Context) error {
	return retry(ctx, func() error { return d.callRoute(ctx, http.MethodPut, hostOf(1), "/v1/tier/adoption", nil) })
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
	return errors.Join(err, d.settle(ctx), d.adopt(ctx), p.eraseNow(ctx, d.run, true), p.check(ctx, d.run))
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
