package bench

import (
	"context"
	"slices"
)

// The parts of KindBacklog.
const (
	partSmallBacklog = "small backlog"
	partLargeBacklog = "large backlog"
)

// backlog drains the same number of messages from a small and then from a large backlog of one
// queue, and compares the rates and the nodes' memory.
func (r *run) backlog(ctx context.Context) error {
	// The small backlog is twice a drain, so that neither drain runs out of messages in some
	// partitions or reaches those in the tail cache. The second fill replaces the drained messages.
	drained, added := r.config.Records, r.config.DataBytes/int64(r.config.RecordBytes)
	written := r.config
	written.Records = 3 * drained
	if err := r.checkSpace(written); err != nil {
		return err
	}
	// The recent cache would serve the small backlog from memory, but not the large one. A restart
	// would empty it too, but would also free whatever memory the fill has taken.
	instance, err := r.startOwnCluster(ctx, withoutRecentCache)
	if err != nil {
		return err
	}
	defer instance.close()
	c, topic := instance.Cluster, r.topicName(r.config.ID)
	if _, err := createTopic(ctx, c, r.spec(topic, r.config, len(c.Nodes))); err != nil {
		return err
	}
	return r.withQueue(ctx, c, topic, func(q *queue) error {
		q.suspend()
		small, before, err := r.fillAndDrain(ctx, c, q, partSmallBacklog, 2*drained)
		if err != nil {
			return err
		}
		if err := r.report(small); err != nil {
			return err
		}
		large, growth, err := r.fillAndDrain(ctx, c, q, partLargeBacklog, drained+added)
		if err != nil {
			return err
		}
		for node := range growth {
			growth[node] -= before[node]
		}
		if small.figures[FigurePeakMemory] > 0 { // Only Linux reports memory.
			large.figures[FigureAddedMemory] = slices.Max(growth)
		}
		large.figures[FigureDrainRatio] = large.figures[FigureRate] / small.figures[FigureRate]
		return r.report(large)
	})
}

// fillAndDrain adds messages to a suspended queue and measures one drain. It also returns the
// megabytes of each node after the drain, without its read cache.
func (r *run) fillAndDrain(ctx context.Context, c *Cluster, q *queue, part string, messages int64) (measurement, []float64, error) {
	for left := messages; left > 0; left -= r.config.Records {
		r.reportProgress("fill "+part, 1-float64(left)/float64(messages))
		if err := q.send(ctx, min(left, r.config.Records)); err != nil {
			return measurement{}, nil, err
		}
	}
	if err := r.waitForIdleDisk(ctx); err != nil {
		return measurement{}, nil, err
	}
	r.reportProgress("drain "+part, 0)
	f, err := r.measure(ctx, c, func(m *meter) error {
		before := q.accepted.count.Load()
		q.resume()
		err := q.await(ctx, before+r.config.Records)
		q.suspend()
		if err != nil {
			return err
		}
		m.records.Store(q.accepted.count.Load() - before)
		m.bytes.Store(m.records.Load() * int64(r.config.RecordBytes))
		return q.confirm(ctx)
	})
	if err != nil {
		return f, nil, err
	}
	f.part, f.timeline = part, nil
	var memory []float64
	for _, node := range c.Nodes {
		series, err := scrape(ctx, []*Node{node})
		if err != nil {
			return f, nil, err
		}
		memory = append(memory, (float64(r.kernel.Memory(node.PID()))-series[seriesReadCache])/megabyte)
		f.figures[FigureFramePool] = max(f.figures[FigureFramePool], series[seriesFramePool]/megabyte)
	}
	f.figures[FigureLoadedMemory] = slices.Max(memory)
	return f, memory, nil
}
