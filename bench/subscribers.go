package bench

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

// The parts of KindSubscribe, besides partIdle.
const (
	partLeader   = "on the leader"
	partFollower = "on a follower"
)

// subscribersAtOnce is how many subscribers connect together. It is below a node's limit for
// connections that are not subscriptions yet.
const subscribersAtOnce = 100

// subscribers measures the memory of idle subscribers on new nodes, and then live delivery.
func (r *run) subscribers(ctx context.Context) error {
	instance, err := r.startOwnCluster(ctx)
	if err != nil {
		return err
	}
	defer instance.close()
	return r.withEventStore(ctx, instance.Cluster, configEventStore, func(s *eventStore) error {
		if err := s.findLeader(ctx); err != nil {
			return err
		}
		if err := r.idleSubscribers(ctx, s); err != nil {
			return err
		}
		if err := s.findLeader(ctx); err != nil {
			return err
		}
		if err := r.delivery(ctx, s, partLeader, s.leader); err != nil {
			return err
		}
		return r.delivery(ctx, s, partFollower, s.follower)
	})
}

// idleSubscribers measures how much the leader grows with subscribers that each follow a stream.
func (r *run) idleSubscribers(ctx context.Context, s *eventStore) error {
	var following sync.WaitGroup
	defer following.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	start, before := time.Now(), r.kernel.Memory(s.leaderPID)
	for i := 1; i <= r.config.Clients; i++ {
		following.Go(func() {
			for _, err := range s.leader.Stream(s.topic, streamKey(i)).Subscribe(ctx, client.StreamSubscription{Timeout: limit}) {
				cancel(err)
			}
		})
		if i%subscribersAtOnce == 0 || i == r.config.Clients {
			r.reportProgress("subscribe", float64(i)/float64(r.config.Clients))
			if err := awaitSubscribers(ctx, s.cluster, i); err != nil {
				return err
			}
		}
	}
	// Heartbeats make garbage, so the peak over several of them counts.
	peak := r.kernel.Memory(s.leaderPID)
	for idle := time.Now(); time.Since(idle) < r.config.Limit; peak = max(peak, r.kernel.Memory(s.leaderPID)) {
		r.reportProgress("idle", float64(time.Since(idle))/float64(r.config.Limit))
		if sleep.For(ctx, sampleEvery) != nil {
			return context.Cause(ctx)
		}
	}
	figures := Figures{}
	if before > 0 { // Only Linux reports memory.
		figures = Figures{
			FigureIdleMemory: float64(before) / megabyte, FigurePeakMemory: float64(peak) / megabyte,
			FigureAddedMemory: float64(peak-before) / megabyte,
		}
	}
	return r.report(measurement{part: partIdle, started: start, config: r.config, figures: figures})
}

// awaitSubscribers waits until the nodes have exactly count subscribers.
func awaitSubscribers(ctx context.Context, c *Cluster, count int) error {
	for {
		metrics, err := scrape(ctx, c.Nodes)
		if err != nil || int(metrics[seriesSubscriptions]) == count {
			return err
		}
		if sleep.For(ctx, pollInterval) != nil {
			return fmt.Errorf("wait for %d subscribers: %w", count, context.Cause(ctx))
		}
	}
}

// delivery appends one event at a time and measures when a subscriber on one node receives it.
func (r *run) delivery(ctx context.Context, s *eventStore, part string, node *client.Client) error {
	if err := awaitSubscribers(ctx, s.cluster, 0); err != nil {
		return err
	}
	var following sync.WaitGroup
	defer following.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	total := r.config.Warm + r.config.Records
	arrivals := make(chan time.Time, total)
	following.Go(func() {
		next := int64(0)
		for event, err := range node.Stream(s.topic, part).Subscribe(ctx, client.StreamSubscription{Timeout: limit}) {
			if err != nil || event.Version != next {
				cancel(errors.Join(fmt.Errorf("the subscriber did not receive version %d", next), err))
				return
			}
			arrivals <- time.Now()
			next++
		}
	})
	start, afterAck, afterSend := time.Now(), newHistogram(), newHistogram()
	event := client.Event{Type: eventType, Source: eventSource, Data: eventData(r.config.RecordBytes)}
	for i := int64(0); i < total && (i <= r.config.Warm || time.Since(start) < r.config.Limit); i++ {
		r.reportProgress(part, float64(i)/float64(total))
		event.ID = strconv.FormatInt(i, 10)
		sent := time.Now()
		if _, err := s.leader.Stream(s.topic, part).Append(ctx, client.Expected(i-1), event); err != nil {
			return err
		}
		acknowledged := time.Now()
		// The next append waits, because it would tell a follower that this one is committed.
		select {
		case arrived := <-arrivals:
			if i >= r.config.Warm {
				afterAck.Record(arrived.Sub(acknowledged))
				afterSend.Record(arrived.Sub(sent))
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	figures := Figures{}
	latencyFigures(figures, afterSend.Distribution())
	figures[FigureEndToEndP50], figures[FigureEndToEndP99] = figures[FigureP50], figures[FigureP99]
	latencyFigures(figures, afterAck.Distribution())
	return r.report(measurement{part: part, started: start, config: r.config, figures: figures, latency: afterAck.Distribution()})
}
