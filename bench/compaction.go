package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	// shrunkRatio is how large stored data may be, relative to its live records, for the workload to end.
	shrunkRatio = 1.5
	// sizeInterval is how often that size is read.
	sizeInterval = time.Second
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

// A shrinking is stored data that the cleaner makes smaller while a producer adds to it.
type shrinking struct {
	topic     string                                 // of the producer
	sizeRatio func(context.Context) (float64, error) // returns its size divided by that of the live records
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

// produceUntilShrunk measures a producer that goes on until the data is small, or for the workload's Limit. Unless it is nil, meanwhile
// runs beside it, with a context that ends when the producer does.
func (r *run) produceUntilShrunk(ctx context.Context, c *Cluster, data shrinking, meanwhile func(context.Context, *meter) error) (measurement, error) {
	config := r.config
	config.Records = int64(config.Limit.Seconds()) * int64(config.Rate)
	p, err := newProducer(c, data.topic, config)
	if err != nil {
		return measurement{}, err
	}
	defer p.Close()
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	var ratio float64
	var failure error
	var watch sync.WaitGroup
	watch.Go(func() { // ends with watching, or when the data is small
		defer p.Stop()
		for watching.Err() == nil && (ratio == 0 || ratio > shrunkRatio) {
			_ = pause(watching, sizeInterval)
			current, err := data.sizeRatio(watching)
			if watching.Err() != nil {
				return
			}
			if failure = err; err != nil {
				return
			}
			ratio = current
		}
	})
	f, err := r.measure(ctx, c, func(m *meter) error {
		var besideFailure error
		if meanwhile != nil {
			watch.Go(func() { // ends with watching
				defer p.Stop()
				besideFailure = meanwhile(watching, m)
			})
		}
		err := p.Run(ctx, m, func(sent int64) { r.reportProgress("shrink", float64(sent)/float64(config.Records)) })
		cancel()
		watch.Wait()
		return errors.Join(err, failure, besideFailure)
	})
	if err != nil {
		return f, err
	}
	for _, name := range []string{
		FigureMachineCPU, FigureServerCPU, FigureClientCPU, FigureSyncs, FigureFlushes, FigureLogBytes, FigureDiskBytes, FigureAllocations,
	} {
		delete(f.figures, name) // the work of compaction divided by the producer's bytes
	}
	f.figures[FigureSizeRatio] = ratio
	if ratio > 0 && ratio <= shrunkRatio {
		f.figures[FigureShrinkTime] = f.figures[FigureSeconds]
	}
	return f, nil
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
