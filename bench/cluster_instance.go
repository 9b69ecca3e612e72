package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// A clusterInstance is a cluster of a peer with its data directory and its log.
type clusterInstance struct {
	*Cluster
	system string
	dir    string
	log    *os.File
	idle   int64 // resident memory of the largest node before any load

	warmBytes int64            // bytes of values that were produced to warm it up
	warmPeers map[string]int64 // the same by peer, since peers differ in topic configs

	writeRatio float64    // the FigureWriteRatio of its mixed history, if it has one
	geography  *geography // nil unless its nodes are in regions
}

// prepare creates a cluster in a directory of its own. Its nodes are not started yet.
func (b *bench) prepare(ctx context.Context, peer *Peer, nodes int) (*clusterInstance, error) {
	return b.prepareIn(ctx, peer, nodes, nil)
}

// prepareIn is prepare for nodes in regions. The cluster closes the geography.
func (b *bench) prepareIn(ctx context.Context, peer *Peer, nodes int, g *geography) (*clusterInstance, error) {
	b.serial++
	name := fmt.Sprintf("%s-%d-%d", peer.System.Name(), os.Getpid(), b.serial)
	instance := &clusterInstance{system: peer.System.Name(), dir: filepath.Join(b.Data, name), warmPeers: map[string]int64{}, geography: g}
	if err := os.MkdirAll(instance.dir, 0o755); err != nil {
		return nil, fmt.Errorf("make a directory for %s: %w", peer.Name, err)
	}
	var err error
	if instance.log, err = os.Create(filepath.Join(b.Out, logsFolder, name+".log")); err != nil {
		return nil, fmt.Errorf("make a log for %s: %w", peer.Name, err)
	}
	if instance.Cluster, err = peer.System.Prepare(ctx, Layout{Dir: instance.dir, Nodes: nodes, Port: b.Port, geography: g}); err != nil {
		instance.close()
		return nil, fmt.Errorf("prepare %s: %w", peer.Name, err)
	}
	return instance, nil
}

// close stops the nodes and removes their data, but not the log.
func (instance *clusterInstance) close() {
	if instance.Cluster != nil {
		instance.Stop()
	}
	instance.geography.close()
	_ = instance.log.Close()       // The log is only for information.
	_ = os.RemoveAll(instance.dir) // If it fails, the files remain in Settings.Data.
}

// startAll starts all nodes and waits until the cluster has acknowledged a record. It returns how long
// that took.
func (instance *clusterInstance) startAll(ctx context.Context) (time.Duration, error) {
	start := time.Now()
	if err := instance.Start(instance.log); err != nil {
		return 0, err
	}
	if len(instance.Brokers) == 0 { // The workload has to wait in the system's own way.
		return 0, nil
	}
	if err := firstAck(ctx, instance.Cluster, fmt.Sprintf("first-%d", start.UnixNano())); err != nil {
		return 0, fmt.Errorf("%w; see %s", err, instance.log.Name())
	}
	return time.Since(start), nil
}

// cluster returns the shared cluster of the peer's system, warmed up. It starts it if necessary.
func (r *run) cluster(ctx context.Context) (*clusterInstance, error) {
	defer func(start time.Time) { r.warming += time.Since(start) }(time.Now())
	instance := r.shared[r.peer.System.Name()]
	if instance == nil {
		r.reportProgress("start", 0)
		var err error
		if instance, err = r.prepare(ctx, r.peer, r.config.Nodes); err != nil {
			return nil, err
		}
		r.shared[instance.system] = instance
		if _, err := instance.startAll(ctx); err != nil {
			return nil, err
		}
		instance.idle = r.kernel.LargestMemory(instance.processes())
	}
	return instance, r.warmUp(ctx, instance)
}

const (
	// warmBytes are produced to a system before the first measurement, and at least warmPeerBytes of
	// them with the peer's topic configs. A JVM needs this. Stela compiles nothing at run time, and
	// gets only the latter.
	warmBytes     = 8_000_000_000
	warmPeerBytes = 1_000_000_000
	// warmSlice is how much is produced to one topic, which is then deleted.
	warmSlice = 1_000_000_000
	// quickWarmBytes replaces warmBytes in quick runs.
	quickWarmBytes = 128_000_000
	// jvmWarmUp is how long warmUpWith runs for a JVM.
	jvmWarmUp = time.Minute
)

// warmUp produces records until the cluster is warmed up.
func (r *run) warmUp(ctx context.Context, instance *clusterInstance) error {
	if r.Cold {
		return nil
	}
	total, ofPeer, slice := int64(warmBytes), int64(warmPeerBytes), int64(warmSlice)
	if r.Quick {
		total, ofPeer, slice = quickWarmBytes, quickWarmBytes/2, quickWarmBytes/2
	}
	// Compaction's own fill is larger than a warm-up, and it precedes the measurement.
	if r.config.Kind == KindCompact {
		instance.warmBytes += r.config.DataBytes
	}
	if isStela(r.peer.System) {
		total = ofPeer
	}
	config := Config{Partitions: 12, RecordBytes: kilobyteRecord, Linger: 5 * time.Millisecond}
	for instance.warmBytes < total || instance.warmPeers[r.peer.Name] < ofPeer {
		r.reportProgress("warm up", float64(instance.warmBytes)/float64(total))
		config.Records = slice / kilobyteRecord
		if err := r.warmSlice(ctx, instance, config); err != nil {
			return fmt.Errorf("warm up: %w", err)
		}
		instance.warmBytes += slice
		instance.warmPeers[r.peer.Name] += slice
	}
	return nil
}

// warmUpWith runs a workload's own warm-up. The cluster's warm-up only produces, so Kafka's first turn repeats
// this one until its JVM has compiled the workload's other requests too.
func (r *run) warmUpWith(warmUp func() error) error {
	r.reportProgress("warm up", 0)
	for start := time.Now(); ; {
		if err := warmUp(); err != nil || r.pair > 1 || r.Quick || r.Cold || isStela(r.peer.System) || time.Since(start) > jvmWarmUp {
			return err
		}
	}
}

func (r *run) warmSlice(ctx context.Context, instance *clusterInstance, config Config) error {
	if err := r.checkSpace(config); err != nil {
		return err
	}
	topic := r.topicName("warm")
	if _, err := createTopic(ctx, instance.Cluster, r.spec(topic, config, len(instance.Nodes))); err != nil {
		return err
	}
	p, err := newProducer(instance.Cluster, topic, config)
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.Warm(ctx, config.Records); err != nil {
		return err
	}
	return deleteTopic(ctx, instance.Cluster, topic)
}

// stopShared stops the shared cluster of a system.
func (b *bench) stopShared(system string) {
	if instance := b.shared[system]; instance != nil {
		instance.close()
		delete(b.shared, system)
	}
}

func (b *bench) closeShared() {
	for system := range b.shared {
		b.stopShared(system)
	}
}
