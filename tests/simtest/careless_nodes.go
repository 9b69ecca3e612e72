package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

const (
	// withCarelessNodes may be named like a type of fault. If it is the only name, nothing else runs; see isScenario.
	withCarelessNodes = "careless-nodes"

	carelessTopic      = "careless"
	carelessPartitions = 2
	// noticedWithin is how long the nodes may take to notice a mistake.
	noticedWithin = 10 * time.Second
	// tooFewBytes is enough for a node to start, and less than its reserve.
	tooFewBytes = 60 << 20
)

// A carelessOperator leaves changes of the nodes unfinished and starts the wrong directories. After each
// mistake, every node that has not ended with an error must take writes, and all into one history.
type carelessOperator struct {
	operator
	acked map[[2]int64]string // the values by partition and offset
}

// misuseNodes lets a careless operator run a cluster of its own, which leaves the seed's other faults as
// they are. With an odd seed, that cluster grows from one node whose flags name no other.
func (r *run) misuseNodes(ctx context.Context) {
	c := NewCluster(3-2*int(r.Seed%2), carelessPartitions, r.cluster.logger.With("cluster", "careless"))
	if r.Seed >= firstTieredSeed {
		c.useTier(r.Seed)
	}
	own := &run{Result: r.Result, cluster: c, work: c.NewWorkload(nil, 0), start: r.start, progress: r.progress}
	o := &carelessOperator{operator{run: own, cluster: c, random: rand.New(rand.NewPCG(r.Seed, 510))}, map[[2]int64]string{}}
	for _, m := range c.machines {
		m.flags = usualFlags
	}
	steps := []func(context.Context) error{o.abandonJoin, o.joinWithSmallDisk, o.abandonDrain, o.wipeFirstNode, o.startCopy}
	o.random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	if c.founders == 1 {
		steps = slices.Insert(steps, 0, o.abandonJoin, o.abandonJoin, o.grow, o.grow)
	}
	if c.tier != nil {
		steps = slices.Insert(steps, 0, o.tierTopic)
	}
	for _, step := range append(steps, o.restoreEverywhere) {
		err := c.AwaitQuiescence()
		if err == nil {
			err = o.checkWrites(ctx)
		}
		if err == nil {
			err = o.checkRecords(ctx)
		}
		if err == nil {
			err = step(ctx)
		}
		if err != nil {
			c.problem("%v", err)
		}
		if r.Violations = append(r.Violations, c.Problems()...); len(r.Violations) > 0 {
			return
		}
	}
	o.killAll()
}

func (o *carelessOperator) tierTopic(ctx context.Context) error {
	return o.run.work.withKafka(func(c *kgo.Client) (err error) {
		for name, value := range o.cluster.tierConfigs {
			err = errors.Join(err, setConfig(ctx, kadm.NewClient(c), carelessTopic, name, value))
		}
		return err
	})
}

func usualFlags(config *server.Config) {
	config.Cluster = fmt.Sprintf("%s:%d", hostOf(config.Node), clusterPort)
	config.BrokerConfigs = map[string]string{"num.partitions": fmt.Sprint(carelessPartitions)}
}

func (o *carelessOperator) note(mistake string, node int32) {
	o.run.Faults[mistake]++
	o.run.logEvent("%s: node %d", mistake, node)
}

// checkWrites writes to each partition through every node that runs.
func (o *carelessOperator) checkWrites(ctx context.Context) error {
	for _, m := range o.cluster.machines {
		if o.isUp(m) {
			if err := o.write(ctx, m); err != nil {
				return err
			}
		}
	}
	return nil
}

func (o *carelessOperator) write(ctx context.Context, m *machine) error {
	client, err := kgo.NewClient(o.run.work.options(kgo.SeedBrokers(fmt.Sprintf("%s:%d", hostOf(m.id), kafkaPort)), kgo.AllowAutoTopicCreation(),
		kgo.UnknownTopicRetries(-1), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite())...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, recoverWithin)
	defer cancel()
	for partition := range int32(carelessPartitions) {
		record := &kgo.Record{Topic: carelessTopic, Partition: partition, Value: fmt.Appendf(nil, "write %d through node %d", len(o.acked), m.id)}
		if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
			return fmt.Errorf("a healthy majority takes no write to partition %d through node %d: %w", partition, m.id, err)
		}
		at := [2]int64{int64(partition), record.Offset}
		if earlier, taken := o.acked[at]; taken {
			return fmt.Errorf("a second history without an error: %q and %q were acknowledged at %v", earlier, record.Value, at)
		}
		o.acked[at] = string(record.Value)
	}
	return nil
}

func (o *carelessOperator) checkRecords(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	records, _, err := o.run.work.readTopic(ctx, carelessTopic, true)
	records = slices.DeleteFunc(records, func(r *kgo.Record) bool { return o.acked[[2]int64{int64(r.Partition), r.Offset}] != string(r.Value) })
	if err == nil && len(records) < len(o.acked) {
		return fmt.Errorf("LOST: only %d of %d acknowledged records are at their offsets", len(records), len(o.acked))
	}
	return err
}

// isUp reports whether a machine's node runs, and clears away one that has ended itself.
func (o *carelessOperator) isUp(m *machine) bool {
	if err := o.cluster.Died(m.id); err != nil {
		o.run.logEvent("node %d has ended itself: %v", m.id, err)
		o.cluster.Kill(m.id)
	}
	return m.server != nil
}

// tryBoot starts a node that may fail with an error, at once or later.
func (o *carelessOperator) tryBoot(m *machine) {
	m.misused = true
	if err := o.cluster.Boot(m.id); err != nil {
		o.run.logEvent("%v", err)
		m.disk.Detach()
	}
	m.misused = false
}

func (o *carelessOperator) killAll() {
	for _, m := range o.cluster.machines {
		o.cluster.Kill(m.id)
	}
}

// addMachine returns a new machine, whose node has a number that was never used.
func (o *carelessOperator) addMachine() *machine {
	o.joins++
	m := &machine{id: o.joins*maxHosts + int32(len(o.cluster.machines)) + 1, disk: NewDisk(), flags: usualFlags}
	o.cluster.machines = append(o.cluster.machines, m)
	return m
}

func (o *carelessOperator) dropMachine() {
	o.cluster.machines = o.cluster.machines[:len(o.cluster.machines)-1]
}

func (o *carelessOperator) grow(ctx context.Context) error { return o.join(ctx, o.addMachine()) }

// status returns what the first node says of a machine's node.
func (o *carelessOperator) status(ctx context.Context, m *machine) nodeStatus {
	var all nodesStatus
	if err := o.call(ctx, http.MethodGet, hostOf(1), "", &all); err != nil {
		o.cluster.problem("list the nodes: %v", err)
	}
	return all.find(m.id)
}

// abandonJoin ends a new node at any time, or between its first vote and the end of its join.
func (o *carelessOperator) abandonJoin(ctx context.Context) error {
	c, m := o.cluster, o.addMachine()
	defer o.dropMachine()
	o.note("abandoned-join", m.id)
	if err := c.Boot(m.id); err != nil {
		return err
	}
	if o.random.IntN(2) == 0 {
		for start := time.Now(); o.status(ctx, m).Votes == 0 && time.Since(start) < noticedWithin; {
			time.Sleep(2 * time.Millisecond)
		}
	} else {
		sleepRandom(o.random, []time.Duration{5 * time.Millisecond, 2 * time.Second}[o.random.IntN(2)])
	}
	c.end(m.id, o.random)
	time.Sleep(noticedWithin)
	// After a complete join, one of two nodes is no majority, so the operator has to start the other one.
	if len(c.machines) > 2 || o.status(ctx, m).Role != members.Active {
		c.retire(m)
	}
	if err := c.Boot(m.id); err != nil {
		return err
	}
	if err := o.checkWrites(ctx); err != nil || o.status(ctx, m).Node == 0 {
		return err
	}
	return o.remove(ctx, m)
}

func (o *carelessOperator) joinWithSmallDisk(ctx context.Context) error {
	m := o.addMachine()
	defer o.dropMachine()
	o.note("small-joiner", m.id)
	m.disk.FillExcept(tooFewBytes)
	if err := o.cluster.Boot(m.id); err != nil {
		return err
	}
	for range 2 { // The leaders ask for the free space only while records arrive.
		time.Sleep(noticedWithin / 2)
		if err := o.write(ctx, o.cluster.machines[0]); err != nil {
			return err
		}
	}
	o.cluster.retire(m)
	return o.remove(ctx, m)
}

// abandonDrain ends a node without waiting for its drain, and never resumes it.
func (o *carelessOperator) abandonDrain(ctx context.Context) error {
	m := o.cluster.machines[o.random.IntN(len(o.cluster.machines))]
	o.note("abandoned-drain", m.id)
	limited, cancel := context.WithTimeout(ctx, changedWithin)
	defer cancel()
	if err := retry(limited, func() error { return o.request(limited, http.MethodPut, m.id, "/drain") }); err != nil {
		return err
	}
	sleepRandom(o.random, []time.Duration{5 * time.Millisecond, time.Second}[o.random.IntN(2)])
	o.cluster.end(m.id, o.random)
	return o.checkWrites(ctx)
}

// wipeFirstNode restarts the first node with an empty disk and its old flags, often before the others.
func (o *carelessOperator) wipeFirstNode(ctx context.Context) error {
	c, m := o.cluster, o.cluster.machines[0]
	o.note("wiped-with-old-flags", m.id)
	time.Sleep(caughtUpWithin)
	if c.Kill(m.id); o.random.IntN(3) > 0 {
		o.killAll()
	}
	m.disk.Wipe()
	o.tryBoot(m)
	sleepRandom(o.random, 5*time.Second)
	for _, other := range c.machines[1:] {
		if err := c.Boot(other.id); err != nil {
			return err
		}
	}
	time.Sleep(noticedWithin)
	if err := o.checkWrites(ctx); err != nil || o.isUp(m) {
		return err
	}
	m.disk.Wipe() // The operator does what the error says, for one start.
	m.flags = func(config *server.Config) {
		usualFlags(config)
		config.Join = []string{fmt.Sprintf("%s:%d", hostOf(2), clusterPort)}
	}
	defer func() { m.flags = usualFlags }()
	return c.Boot(m.id)
}

// startCopy starts a copy of a node's directory on another machine, while that node runs.
func (o *carelessOperator) startCopy(ctx context.Context) error {
	c := o.cluster
	original := c.machines[o.random.IntN(len(c.machines))]
	o.note("started-copy", original.id)
	c.Kill(original.id)
	copied := original.disk.Backup(dataFolder)
	if err := c.AwaitQuiescence(); err != nil {
		return err
	}
	m := o.addMachine()
	defer o.dropMachine()
	m.flags = func(config *server.Config) {
		usualFlags(config)
		config.Node, config.Join = original.id, nil
		c.addPeers(config)
	}
	if err := m.disk.Restore(copied); err != nil {
		return err
	}
	o.tryBoot(m)
	if time.Sleep(noticedWithin); o.isUp(m) {
		return fmt.Errorf("a copy of node %d runs beside it without an error", original.id)
	}
	return o.checkWrites(ctx)
}

// restoreEverywhere restores one backup on each machine and starts the nodes with their old flags, at
// first without a network between them.
func (o *carelessOperator) restoreEverywhere(ctx context.Context) error {
	c, store := o.cluster, newObjectStore(o.run.Seed)
	o.killAll()
	c.store = store
	if err := c.AwaitQuiescence(); err != nil {
		return err
	}
	time.Sleep(backedUpWithin)
	o.killAll()
	c.store = nil
	for _, m := range c.machines {
		o.note("restore-per-machine", m.id)
		m.disk.Wipe()
		from, err := backup.Open(ctx, storeClient{store: store}, time.Time{})
		if err == nil {
			restore := c.restoreConfig(m.id)
			restore.Node = m.id
			m.flags = func(config *server.Config) {
				usualFlags(config)
				config.Tier = restore.Tier
			}
			_, err = server.Restore(ctx, from, restore)
		}
		if m.disk.Detach(); err != nil {
			return err
		}
		c.partition(m.id, c.others(m.id))
	}
	var err error
	for range 2 {
		for _, i := range o.random.Perm(len(c.machines)) {
			o.tryBoot(c.machines[i])
		}
		err = errors.Join(err, o.checkWrites(ctx))
		c.Pipes.UnblockAll()
	}
	return err
}
