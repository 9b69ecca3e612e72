package bench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sync/errgroup"
)

// commits measures groups that each commit an offset for every partition of a topic, and wait for the response.
// A commit counts as one record.
func (r *run) commits(ctx context.Context) error {
	return r.withTopic(ctx, nil, func(c *Cluster, topic string) error {
		groups := make([]*kadm.Client, r.config.Clients)
		for i := range groups {
			cl, err := connect(c)
			if err != nil {
				return err
			}
			defer cl.Close()
			groups[i] = kadm.NewClient(cl)
		}
		err := r.warmUpWith(func() error {
			return r.commitOffsets(ctx, groups, topic, r.config.Warm, newMeter(r.kernel, subject{}))
		})
		if err != nil {
			return err
		}
		r.reportProgress("measure", 0)
		f, err := r.measure(ctx, c, func(m *meter) error { return r.commitOffsets(ctx, groups, topic, r.config.Records, m) })
		if err != nil {
			return err
		}
		return r.report(f)
	})
}

// commitOffsets shares some commits among the groups, and stops early at the workload's limit.
func (r *run) commitOffsets(ctx context.Context, groups []*kadm.Client, topic string, count int64, m *meter) error {
	var sent atomic.Int64
	start := time.Now()
	running, ctx := errgroup.WithContext(ctx)
	for i, admin := range groups {
		group := fmt.Sprint(topic, "-", i)
		running.Go(func() error {
			for n := sent.Add(1); n <= count && (r.config.Limit == 0 || time.Since(start) < r.config.Limit); n = sent.Add(1) {
				var offsets kadm.Offsets
				for partition := range int32(r.config.Partitions) {
					offsets.AddOffset(topic, partition, n, -1)
				}
				begin := time.Now()
				if err := admin.CommitAllOffsets(ctx, group, offsets); err != nil {
					return fmt.Errorf("commit the offsets of group %s: %w", group, err)
				}
				m.latency.Record(time.Since(begin))
				m.records.Add(1)
			}
			return nil
		})
	}
	return running.Wait()
}
