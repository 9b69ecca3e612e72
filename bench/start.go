package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// idleFor is how long a new cluster idles before its memory is measured.
const idleFor = 5 * time.Second

// start measures the time from the start of a new cluster to its first acknowledgement, with one node and with three.
func (r *run) start(ctx context.Context) error {
	for _, nodes := range []int{1, r.config.Nodes} {
		for range r.config.Trials {
			r.reportProgress(fmt.Sprintf("start %d", nodes), 0)
			elapsed, err := r.startOnce(ctx, nodes)
			if err != nil {
				return err
			}
			err = r.report(measurement{
				part: nodesPart(nodes), started: time.Now(), config: r.config, figures: Figures{FigureReady: elapsed.Seconds()},
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func nodesPart(nodes int) string {
	if nodes == 1 {
		return partOneNode
	}
	return partThreeNodes
}

func (r *run) startOnce(ctx context.Context, nodes int) (time.Duration, error) {
	if err := r.waitForIdleDisk(ctx); err != nil {
		return 0, err
	}
	instance, err := r.prepare(ctx, r.peer, nodes)
	if err != nil {
		return 0, err
	}
	defer instance.close()
	return instance.startAll(ctx)
}

// withoutRecentCache is the flag that turns off Stela's recent cache.
const withoutRecentCache = "--recent-cache-bytes=-1"

// startOwnCluster starts a cluster for this run only, with more flags. The caller closes it.
func (r *run) startOwnCluster(ctx context.Context, flags ...string) (*clusterInstance, error) {
	r.reportProgress("start", 0)
	instance, err := r.prepare(ctx, r.peer, r.config.Nodes)
	if err != nil {
		return nil, err
	}
	for _, node := range instance.Nodes {
		node.Command.Args = append(node.Command.Args, flags...)
	}
	if _, err := instance.startAll(ctx); err != nil {
		instance.close()
		return nil, err
	}
	return instance, nil
}

// memory measures the nodes' resident memory: idle, after a bulk load, and after a load of many partitions.
func (r *run) memory(ctx context.Context) error {
	instance, err := r.startOwnCluster(ctx)
	if err != nil {
		return err
	}
	defer instance.close()
	r.reportProgress("idle", 0)
	if err := sleep.For(ctx, idleFor); err != nil {
		return err
	}
	idle := float64(r.kernel.LargestMemory(instance.processes())) / megabyte
	if idle == 0 {
		return fmt.Errorf("read the memory of %s: not supported on this system", r.peer.Name)
	}
	err = r.report(measurement{part: partIdle, started: time.Now(), config: r.config, figures: Figures{FigureIdleMemory: idle}})
	if err != nil {
		return err
	}
	bulk := r.config
	bulk.Partitions, bulk.Keys = 12, 0
	if err := r.recordMemory(ctx, instance, partBulk, bulk); err != nil {
		return err
	}
	return r.recordMemory(ctx, instance, partMany, r.config)
}

// recordMemory runs a load and reports the memory at its end. Like Kafka's page cache, Stela's recent
// cache does not count, because it only uses memory that is free.
func (r *run) recordMemory(ctx context.Context, instance *clusterInstance, part string, config Config) error {
	f, err := r.produceOn(ctx, instance.Cluster, config)
	if err != nil {
		return err
	}
	var largest float64
	for _, node := range instance.Nodes {
		series, err := scrape(ctx, []*Node{node})
		if err != nil {
			return err
		}
		resident := r.kernel.LargestMemory((&Cluster{Nodes: []*Node{node}}).processes())
		largest = max(largest, float64(resident)-series[seriesRecentBytes])
	}
	f.part, f.config, f.figures[FigureLoadedMemory] = part, config, largest/megabyte
	return r.report(f)
}
