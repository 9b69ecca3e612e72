package simtest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/sleep"
)

// withRegionLoad names the scenario in which an operator changes a busy cluster with regions.
const withRegionLoad = "regions-load"

const (
	loadTopic     = "load"
	loadProducers = 12
	// stepWithin limits each step of the scenario.
	stepWithin = 20 * time.Second
	// electedWithin is how soon another region must take writes after the home region has gone silent.
	electedWithin = 5 * time.Second
)

// A regionLoad writes small records at a constant rate from the home region. Each has a request of its own, so
// it also becomes an entry of its own.
type regionLoad struct {
	*run
	layout     regionLayout
	partitions int32 // one for each data shard

	mu        sync.Mutex      // guards latencies
	latencies []time.Duration // of the acknowledged records, in the order of their responses
}

// loadRegions takes its layout from the seed. Seeds 0 to 3 of every eight write 3,000 entries a second to one
// shard, and the others 2,500 to three.
func (r *run) loadRegions(ctx context.Context) error {
	shards, rate := 1, 3000
	if r.Seed/4%2 == 1 {
		shards, rate = 3, 2500
	}
	l := &regionLoad{run: r, layout: layouts[r.Seed%uint64(len(layouts))], partitions: int32(shards)}
	r.logEvent("the regions have %v nodes, and %d data shards get %d writes a second", l.layout, shards, rate)
	r.cluster = newRegionalCluster(l.layout, shards, r.cluster.logger)
	r.cluster.gathersLeaders, r.backups = true, r.backUp()
	if err := l.prepare(ctx); err != nil {
		return err
	}
	stop, err := l.start(ctx, rate)
	if err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{
		l.checkLatency, l.replaceDisk, l.drainHome, l.moveAndReturn, l.loseHome, l.restartInTurn, l.join, l.erase, l.checkBackup,
	} {
		if err = step(ctx); err != nil {
			break
		}
	}
	stop()
	if err == nil {
		err = l.checkRecords(ctx)
	}
	r.Violations = append(r.Violations, r.cluster.Problems()...)
	return errors.Join(err, r.cluster.StopAll())
}

func (l *regionLoad) prepare(ctx context.Context) error {
	l.work = l.cluster.NewWorkload(nil, l.Seed)
	if err := l.cluster.AwaitQuiescence(); err != nil {
		return err
	}
	if err := l.pinLeaders(ctx, homeRegion); err != nil {
		return err
	}
	if err := l.awaitLeaders(ctx, stepWithin, homeRegion); err != nil {
		return err
	}
	return l.work.withKafka(func(c *kgo.Client) error {
		_, err := kadm.NewClient(c).CreateTopic(ctx, l.partitions, -1, nil, loadTopic)
		if err == nil {
			_, err = kadm.NewClient(c).CreateTopic(ctx, 1, -1, map[string]*string{"eventstore.enable": new("true")}, streamTopic)
		}
		return err
	})
}

func (l *regionLoad) start(ctx context.Context, rate int) (stop func(), err error) {
	var clients []*kgo.Client
	for range loadProducers {
		c, err := kgo.NewClient(l.work.options(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.DefaultProduceTopic(loadTopic),
			kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(64), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		if err != nil {
			return nil, err
		}
		clients = append(clients, c)
	}
	ctx, cancel := context.WithCancel(ctx)
	var writer sync.WaitGroup
	writer.Go(func() { // ends with ctx
		for i := 0; sleep.For(ctx, time.Second/time.Duration(rate)) == nil; i++ {
			sent := time.Now()
			clients[i%len(clients)].TryProduce(ctx, &kgo.Record{Partition: int32(i) % l.partitions, Value: make([]byte, 100)}, func(_ *kgo.Record, err error) {
				if err == nil {
					l.mu.Lock()
					defer l.mu.Unlock()
					l.latencies = append(l.latencies, time.Since(sent))
				}
			})
		}
	})
	return func() {
		cancel()
		writer.Wait()
		for _, c := range clients {
			c.Close()
		}
	}, nil
}

// acked returns the latencies of the records that were acknowledged after the first few.
func (l *regionLoad) acked(skip int) []time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.latencies[skip:])
}

// checkLatency expects one round trip with three regions and none with two, no election, and a health that shows
// the distances.
func (l *regionLoad) checkLatency(ctx context.Context) error {
	time.Sleep(time.Second)
	warmUp := len(l.acked(0))
	if err := l.expectNoElection(ctx, 2*time.Second); err != nil {
		return err
	}
	latencies := slices.Sorted(slices.Values(l.acked(warmUp)))
	if len(latencies) == 0 {
		return errors.New("no write was acknowledged")
	}
	p50, p99, trip := latencies[len(latencies)/2], latencies[len(latencies)*99/100], longLink.RoundTrip
	l.logEvent("%d writes: p50 %v, p99 %v", len(latencies), p50, p99)
	if p50 > trip*12/10 || p99 > 2*trip || len(l.layout) == 2 && p99 > trip/10 {
		return fmt.Errorf("writes are slow: p50 %v, p99 %v", p50, p99)
	}
	h, err := l.health(ctx)
	if err != nil {
		return err
	}
	distant := h.Nodes[len(h.Nodes)-1]
	if !isHealthy(h.Status, h.Summary) || distant.LagSeconds == nil || *distant.LagSeconds > 2*trip.Seconds() ||
		distant.RoundTripSeconds == nil || time.Duration(*distant.RoundTripSeconds*1e9).Round(trip/10) != trip {
		return fmt.Errorf("the health is wrong about node %d: %+v", distant.Node, h)
	}
	return nil
}

// awaitReady logs how long the nodes took to get their votes.
func (l *regionLoad) awaitReady(step string) error {
	start := time.Now()
	if err := l.cluster.AwaitReady(stepWithin); err != nil {
		return fmt.Errorf("%s: %w", step, err)
	}
	l.logEvent("%s: ready after %v", step, time.Since(start))
	return nil
}

func (l *regionLoad) replaceDisk(context.Context) error {
	id := l.cluster.machines[len(l.cluster.machines)-1].id
	l.cluster.KillAtOnce(id)
	l.cluster.Disk(id).Wipe()
	if err := l.cluster.Boot(id); err != nil {
		return err
	}
	return l.awaitReady("a distant node has a new disk")
}

func (l *regionLoad) drainHome(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, 2*stepWithin)
	defer cancel()
	o := &operator{run: l.run, cluster: l.cluster}
	for _, step := range []struct {
		method  string
		regions []string
	}{{http.MethodPut, regionNames[1:]}, {http.MethodDelete, regionNames[:1]}} {
		for _, m := range l.cluster.machinesIn(homeRegion) {
			if err := retry(limited, func() error { return o.request(ctx, step.method, m.id, "/drain") }); err != nil {
				return fmt.Errorf("drain or resume node %d: %w", m.id, err)
			}
		}
		if err := l.awaitLeaders(ctx, stepWithin, step.regions...); err != nil {
			return err
		}
	}
	l.logEvent("the home region was drained and resumed")
	return nil
}

func (l *regionLoad) moveAndReturn(ctx context.Context) error {
	for _, region := range []string{regionNames[1], homeRegion} {
		if err := l.pinLeaders(ctx, region); err != nil {
			return err
		}
		if err := l.awaitLeaders(ctx, stepWithin, region); err != nil {
			return err
		}
		l.logEvent("the leaders are in %s", region)
	}
	return nil
}

// loseHome lets the home region go silent and return, if the others have a majority.
func (l *regionLoad) loseHome(ctx context.Context) error {
	if len(l.layout) < 3 {
		return nil
	}
	reconnect, start := l.cluster.cutOff(homeRegion, clientHost, probeHost), time.Now()
	for err := l.probe(ctx); err != nil; err = l.probe(ctx) {
		if time.Since(start) > electedWithin {
			return fmt.Errorf("no write %v after the home region went silent: %w", electedWithin, err)
		}
	}
	l.logEvent("the home region is silent: a write after %v", time.Since(start))
	reconnect()
	if err := l.awaitLeaders(ctx, stepWithin, homeRegion); err != nil {
		return err
	}
	l.logEvent("the leaders have returned")
	return nil
}

// probeHost is close to every node.
const probeHost = "probe"

// probe writes to every partition through the distant nodes. It gives up soon, because the metadata may name a silent leader.
func (l *regionLoad) probe(ctx context.Context) error {
	w := &Workload{network: l.cluster.Pipes.Host(probeHost), brokers: l.work.brokers[l.layout[0]:]}
	ctx, cancel := context.WithTimeout(ctx, 3*longLink.RoundTrip)
	defer cancel()
	c, err := kgo.NewClient(w.options(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.DisableIdempotentWrite())...)
	if err != nil {
		return err
	}
	defer c.Close()
	results := make(chan error, l.partitions)
	for partition := range l.partitions {
		c.Produce(ctx, &kgo.Record{Topic: loadTopic, Partition: partition}, func(_ *kgo.Record, err error) { results <- err })
	}
	for range l.partitions {
		select {
		case err = <-results:
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err != nil {
			<-ctx.Done() // The caller would repeat a quick failure while no time passes.
			return err
		}
	}
	return nil
}

// restartInTurn is the part of a rolling upgrade that distance affects.
func (l *regionLoad) restartInTurn(ctx context.Context) error {
	for _, m := range l.cluster.machines {
		if err := errors.Join(l.cluster.Stop(m.id), l.cluster.Boot(m.id)); err != nil {
			return err
		}
		if err := l.awaitReady(fmt.Sprintf("node %d restarts", m.id)); err != nil {
			return err
		}
	}
	return l.awaitLeaders(ctx, stepWithin, homeRegion)
}

func (l *regionLoad) erase(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepWithin)
	defer cancel()
	p := &person{stream: "person"}
	if err := errors.Join(p.write(ctx, l.work, "first"), p.write(ctx, l.work, "second")); err != nil {
		return err
	}
	return p.eraseNow(ctx, l.run, true)
}

// checkBackup expects a new point while the load goes on.
func (l *regionLoad) checkBackup(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, backedUpWithin)
	defer cancel()
	since := time.Now()
	if err := retry(limited, func() error { return l.backups.checkStore(ctx, l.backups.store.copy(), since) }); err != nil {
		return err
	}
	l.logEvent("the backup has a new point")
	return verifyBackup(ctx, l.backups.store.copy())
}

func (l *regionLoad) join(ctx context.Context) error {
	c := l.cluster
	spare := &machine{id: maxHosts + int32(len(c.machines)) + 1, disk: NewDisk()}
	c.place(hostOf(spare.id), regionNames[1])
	c.machines = append(c.machines, spare)
	if err := c.Boot(spare.id); err != nil {
		return err
	}
	if err := l.awaitReady("a distant node joins"); err != nil {
		return err
	}
	return l.awaitLeaders(ctx, stepWithin, homeRegion)
}

// checkRecords only counts, because a retry may have stored a record twice.
func (l *regionLoad) checkRecords(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepWithin)
	defer cancel()
	return l.work.withKafka(func(c *kgo.Client) error {
		ends, err := l.work.listEnds(ctx, kadm.NewClient(c), loadTopic)
		stored := 0
		ends.Each(func(o kadm.ListedOffset) { stored += int(o.Offset) })
		if l.Acks = len(l.acked(0)); err == nil && stored < l.Acks {
			err = fmt.Errorf("LOST: %d records were acknowledged, and %d are stored", l.Acks, stored)
		}
		return err
	})
}
