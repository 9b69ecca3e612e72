package bench

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	// compactedSegmentBytes is the size of Kafka's segments. Kafka never compacts the newest one of a partition, so they must be
	// small beside the live data.
	compactedSegmentBytes = "4194304"
	// dirtyRatio is min.cleanable.dirty.ratio. With its default of 0.5 a topic may stay twice as large as its live data.
	dirtyRatio = "0.2"
	// keyBytes is the size of a producer's keys.
	keyBytes = 8
)

// compact writes many updates of few keys to a compacted topic. Then it measures how long the topic takes to shrink while a producer
// goes on, and how much that producer is disturbed.
func (r *run) compact(ctx context.Context) error {
	instance, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	steady := r.config
	steady.Records, steady.Warm, steady.DataBytes = int64(r.config.Rate*readerSeconds), int64(r.config.Rate), 0
	quiet, err := r.produceOn(ctx, instance.Cluster, steady)
	if err != nil {
		return err
	}
	compacted, err := r.fillCompactedTopic(ctx, instance)
	if err != nil {
		return err
	}
	f, err := r.produceUntilShrunk(ctx, instance.Cluster, compacted, nil)
	if err != nil {
		return err
	}
	if p99 := quiet.figures[FigureP99]; p99 > 0 {
		f.figures[FigureDisturbed] = f.figures[FigureP99] / p99
	}
	if err := r.report(f); err != nil {
		return err
	}
	return deleteTopic(ctx, instance.Cluster, compacted.topic)
}

// fillCompactedTopic creates a compacted topic and writes the workload's DataBytes to it.
func (r *run) fillCompactedTopic(ctx context.Context, instance *clusterInstance) (shrinking, error) {
	if err := r.waitForIdleDisk(ctx); err != nil {
		return shrinking{}, err
	}
	if err := r.checkSpace(r.config); err != nil {
		return shrinking{}, err
	}
	spec := r.spec(r.topicName(r.config.ID), r.config, len(instance.Nodes))
	spec.configs["cleanup.policy"], spec.configs["segment.bytes"], spec.configs["min.cleanable.dirty.ratio"] = "compact", compactedSegmentBytes, dirtyRatio
	sizeRatio := func(ctx context.Context) (float64, error) {
		size, err := topicBytes(ctx, instance.Cluster, spec.name)
		return float64(size) / float64(r.config.Keys*(r.config.RecordBytes+keyBytes)), err
	}
	return shrinking{spec.name, sizeRatio}, r.prefill(ctx, instance, spec)
}

// topicBytes returns the size of one replica of a topic as brokers report it: Kafka's files, but only the records in Stela's.
func topicBytes(ctx context.Context, c *Cluster, topic string) (int64, error) {
	cl, err := connect(c)
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	described, err := kadm.NewClient(cl).DescribeAllLogDirs(ctx, nil)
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
