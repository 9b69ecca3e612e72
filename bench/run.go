package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"
)

// A run is one turn of one peer at one workload.
type run struct {
	*bench
	config Config
	peer   *Peer
	pair   int
	repeat int // how many attempts at this turn came before

	diskLimits Figures       // shared by the turns of a round; empty until measureDisk
	startCPU   machineCPU    // when the turn began
	warming    time.Duration // spent on starting and warming up the shared cluster
	measured   []Result      // the parts that were reported so far
}

// NeedsOwnCluster reports whether the workload starts and stops clusters of its own.
func (c Config) NeedsOwnCluster() bool {
	switch c.Kind {
	case KindMixed, KindMemory, KindStart, KindFault, KindRecovery, KindSubscribe, KindLargeStore, KindOrders, KindScaling, KindDivided, KindEmptyDisk, KindOutage, KindSaga, KindBacklog,
		KindBackup, KindLink, KindContinuous, KindTiering, KindColdStream, KindColdReplay, KindDistance, KindFleet, KindInterfaces:
		return true
	}
	return false
}

func (r *run) run(ctx context.Context) error {
	if err := r.measureDisk(ctx); err != nil {
		return fmt.Errorf("measure the disk: %w", err)
	}
	r.startCPU = r.kernel.CPU()
	if r.peer.Program != nil {
		return r.program(ctx)
	}
	switch r.config.Kind {
	case KindProduce:
		return r.produce(ctx)
	case KindCatchUp:
		return r.catchUp(ctx)
	case KindMixed:
		return r.readMixed(ctx)
	case KindFleet:
		return r.fleet(ctx)
	case KindInterfaces:
		return r.interfaces(ctx)
	case KindAppend:
		return r.appendEvents(ctx)
	case KindSubscribe:
		return r.subscribers(ctx)
	case KindLargeStore:
		return r.largeStore(ctx)
	case KindOrders:
		return r.withShop(ctx, (*shop).orders)
	case KindSaga:
		return r.withShop(ctx, (*shop).saga)
	case KindDivided:
		return r.withShop(ctx, (*shop).dividedWork)
	case KindEmptyDisk:
		return r.withShop(ctx, (*shop).dividedHistory)
	case KindScaling:
		return r.withShop(ctx, (*shop).scaling)
	case KindOutage:
		return r.withShop(ctx, (*shop).outage)
	case KindQueue:
		return r.workQueue(ctx)
	case KindBacklog:
		return r.backlog(ctx)
	case KindBackup:
		return r.backUp(ctx)
	case KindLink:
		return r.migrate(ctx)
	case KindContinuous:
		return r.continuousBackup(ctx)
	case KindTiering:
		return r.produceBesideUploads(ctx)
	case KindColdStream:
		return r.withTier(ctx, (*tiered).coldStreams)
	case KindColdReplay:
		return r.withTier(ctx, (*tiered).coldReplay, "--spread-leaders", withoutRecentCache)
	case KindDistance:
		return r.distance(ctx)
	case KindTail:
		return r.tail(ctx)
	case KindTransaction:
		return r.transactions(ctx)
	case KindCommit:
		return r.commits(ctx)
	case KindCompact:
		return r.compact(ctx)
	case KindRelocation:
		return r.relocate(ctx)
	case KindMemory:
		return r.memory(ctx)
	case KindStart:
		return r.start(ctx)
	case KindFault:
		return r.fault(ctx)
	case KindRecovery:
		return r.recovery(ctx)
	}
	return fmt.Errorf("workload %s: unknown kind %q", r.config.ID, r.config.Kind)
}

func (r *run) reportProgress(phase string, done float64) {
	if r.Progress != nil {
		r.Progress(Progress{
			Workload: r.config.Name, Peer: r.peer.Name, Pair: r.pair, Pairs: max(r.pair, r.config.turnsPerPeer(r.Pairs)), Phase: phase, Done: min(done, 1),
		})
	}
}

// topicName returns a unique name for a topic.
func (r *run) topicName(what string) string {
	r.serial++
	return fmt.Sprintf("%s-%s-%d-%d", what, r.peer.Name, time.Now().Unix(), r.serial)
}

// deleteDelay is how long the files of a deleted topic remain, in milliseconds. With Kafka's default of a
// minute, the disk would need space for the topics of several runs.
const deleteDelay = "1000"

// spec returns the description of a topic for a workload.
func (r *run) spec(name string, config Config, replicas int) topicSpec {
	configs := map[string]string{"file.delete.delay.ms": deleteDelay}
	maps.Copy(configs, r.peer.TopicConfigs)
	return topicSpec{name: name, partitions: config.Partitions, replicas: replicas, configs: configs}
}

// A measurement has the figures of one part of a run.
type measurement struct {
	part     string
	baseline string
	started  time.Time
	config   Config
	figures  Figures
	latency  []Quantile
	timeline []Moment
}

// report writes a measurement as a result.
func (r *run) report(f measurement) error {
	if _, ok := f.figures[FigureStolen]; !ok { // A part without a meter gets the share of the turn so far.
		r.addStolen(f.figures, r.startCPU)
	}
	r.addDiskLimits(f)
	result := r.result(f)
	r.measured = append(r.measured, result)
	return r.finish(result)
}

// fail writes a result that says why a part has no figures.
func (r *run) fail(part, reason string) error {
	result := r.result(measurement{part: part, started: time.Now(), config: r.config})
	result.Failed = reason
	return r.finish(result)
}

func (r *run) result(f measurement) Result {
	return Result{
		Workload: r.config.ID, Part: f.part, Baseline: f.baseline, Peer: r.peer.Name, Version: r.versions[r.peer.Name], Pair: r.pair, Repeat: r.repeat,
		Quick: r.Quick, StartedAt: f.started.UTC().Truncate(time.Millisecond), Config: f.config,
		Figures: f.figures, Latency: f.latency, Timeline: f.timeline,
	}
}

// subject returns the processes to measure: the cluster's nodes, and this process as the client.
func (r *run) subject(c *Cluster) subject {
	return subject{nodes: c.Nodes, pids: c.processes(), disk: r.disk, client: processCPUSeconds}
}

// withTopic calls use with a new topic on the shared cluster, and deletes the topic afterwards.
func (r *run) withTopic(ctx context.Context, configs map[string]string, use func(c *Cluster, topic string) error) error {
	instance, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	if err := r.waitForIdleDisk(ctx); err != nil {
		return err
	}
	spec := r.spec(r.topicName(r.config.ID), r.config, len(instance.Nodes))
	maps.Copy(spec.configs, configs)
	if _, err := createTopic(ctx, instance.Cluster, spec); err != nil {
		return err
	}
	if err := use(instance.Cluster, spec.name); err != nil {
		return err
	}
	return deleteTopic(ctx, instance.Cluster, spec.name)
}

// measure reads all counters before and after work, which reports to the meter.
func (r *run) measure(ctx context.Context, c *Cluster, work func(*meter) error) (measurement, error) {
	f, m := measurement{config: r.config, started: time.Now()}, newMeter(r.kernel, r.subject(c))
	if err := m.start(ctx); err != nil {
		return f, err
	}
	defer m.abandon()
	if err := work(m); err != nil {
		return f, err
	}
	var err error
	if f.figures, err = m.end(ctx); err != nil {
		return f, err
	}
	f.latency, f.timeline = m.latency.Distribution(), m.Timeline()
	return f, c.Check()
}

// measureWithLoad is measure for a fixed rate. Its latencies and batches say little unless the machine had CPU time
// to spare, so it adds the FigureBusy.
func (r *run) measureWithLoad(ctx context.Context, c *Cluster, work func(*meter) error) (measurement, error) {
	before := r.kernel.CPU()
	f, err := r.measure(ctx, c, work)
	if after := r.kernel.CPU(); err == nil && after.total > before.total {
		f.figures[FigureBusy] = (after.busy - before.busy) / (after.total - before.total)
	}
	return f, err
}

// produce measures one producer with the shared cluster.
func (r *run) produce(ctx context.Context) error {
	instance, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	stop, err := r.occupyDisk(ctx)
	if err != nil {
		return err
	}
	f, err := r.produceOn(ctx, instance.Cluster, r.config)
	if err = errors.Join(err, stop()); err != nil {
		return err
	}
	if instance.idle > 0 {
		f.figures[FigureIdleMemory] = float64(instance.idle) / megabyte
	}
	return r.report(f)
}

// produceOn measures one producer on a new topic, which it deletes afterwards.
func (r *run) produceOn(ctx context.Context, c *Cluster, config Config) (measurement, error) {
	f := measurement{config: config}
	if err := r.checkSpace(config); err != nil {
		return f, err
	}
	if err := r.waitForIdleDisk(ctx); err != nil {
		return f, err
	}
	topic := r.topicName(config.ID)
	ready, err := createTopic(ctx, c, r.spec(topic, config, len(c.Nodes)))
	if err != nil {
		return f, err
	}
	p, err := newProducer(c, topic, config)
	if err != nil {
		return f, err
	}
	defer p.Close()
	r.reportProgress("warm up", 0)
	if err := p.Warm(ctx, max(config.Warm, 1)); err != nil {
		return f, err
	}
	f, err = r.measure(ctx, c, func(m *meter) error {
		return p.Run(ctx, m, func(sent int64) { r.reportProgress("measure", float64(sent)/float64(config.Records)) })
	})
	if err != nil {
		return f, err
	}
	f.config = config
	f.figures[FigureReady] = ready.Seconds()
	if memory := r.kernel.LargestMemory(c.processes()); memory > 0 {
		f.figures[FigureLoadedMemory] = float64(memory) / megabyte
	}
	return f, deleteTopic(ctx, c, topic)
}

const (
	// minFreeBytes must remain free on the disk after a run.
	minFreeBytes = 4e9
	// diskSpaceFactor is the size of a replica relative to the records' values.
	diskSpaceFactor = 1.05
)

// checkSpace returns an error if the workload would fill the disk.
func (r *run) checkSpace(config Config) error {
	needed := diskSpaceFactor*float64(config.Nodes)*float64((config.Records+config.Warm)*int64(config.RecordBytes)+config.DataBytes) + minFreeBytes
	if free := freeBytes(r.Data); free > 0 && float64(free) < needed {
		return fmt.Errorf("%s has %.1f GB free and %s needs %.1f; give another directory with --data", r.Data, float64(free)/gigabyte, config.ID, needed/gigabyte)
	}
	return nil
}
