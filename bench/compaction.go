package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	// compactedSegmentBytes is segment.bytes. Kafka and Stela leave that much of a partition's end
	// uncompacted, so it must be small beside the live data.
	compactedSegmentBytes = "4194304"
	// dirtyRatio is min.cleanable.dirty.ratio. With its default of 0.5 a topic may stay twice as large as its live data.
	dirtyRatio = "0.2"
	// keyBytes is the size of a producer's keys.
	keyBytes = 8
)

// compact writes many updates of few keys to a compacted topic. Then it measures how long the topic takes to shrink while a producer
// goes on, and that producer's latency.
func (r *run) compact(ctx context.Context) error {
	instance, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	if err := r.waitForIdleDisk(ctx); err != nil {
		return err
	}
	if err := r.checkSpace(r.config); err != nil {
		return err
	}
	spec := r.spec(r.topicName(r.config.ID), r.config, len(instance.Nodes))
	spec.configs["cleanup.policy"], spec.configs["segment.bytes"], spec.configs["min.cleanable.dirty.ratio"] = "compact", compactedSegmentBytes, dirtyRatio
	cl, err := connect(instance.Cluster)
	if err != nil {
		return err
	}
	defer cl.Close()
	sizeRatio := func(ctx context.Context) (float64, error) {
		size, err := topicBytes(ctx, kadm.NewClient(cl), spec.name)
		return float64(size) / float64(r.config.Keys*(r.config.RecordBytes+keyBytes)), err
	}
	start, cpu, machine := time.Now(), r.kernel.ProcessCPU(instance.processes()), r.kernel.CPU()
	if err := r.prefill(ctx, instance, spec); err != nil {
		return err
	}
	fill := time.Since(start)
	f, err := r.produceUntilShrunk(ctx, instance.Cluster, shrinking{spec.name, sizeRatio})
	if err != nil {
		return err
	}
	// A slow fill gives the cleaner a head start, so the used and the stolen CPU time cover the fill as well.
	r.addStolen(f.figures, machine)
	f.figures[FigureFillTime] = fill.Seconds()
	if used := r.kernel.ProcessCPU(instance.processes()) - cpu; used > 0 {
		f.figures[FigureServerCPU] = used / (float64(r.config.DataBytes) / gigabyte)
	}
	if err := r.report(f); err != nil {
		return err
	}
	return deleteTopic(ctx, instance.Cluster, spec.name)
}

// topicBytes returns the size of one replica of a topic as brokers report it: Kafka's files, but only the records in Stela's.
func topicBytes(ctx context.Context, admin *kadm.Client, topic string) (int64, error) {
	described, err := admin.DescribeAllLogDirs(ctx, nil)
	if err != nil {
		return 0, fmt.Errorf("read the size of topic %s: %w", topic, err)
	}
	var largest int64
	for _, dirs := range described {
		var size int64
		for _, dir := range dirs {
			for _, partition := range dir.Topics[topic] {
				size += partition.Size
			}
		}
		largest = max(largest, size)
	}
	return largest, nil
}
