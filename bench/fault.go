package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	// probeEvery is how long a probe waits after an acknowledgement.
	probeEvery = 5 * time.Millisecond
	// faultTimeout is the maximum time for one fault and the recovery from it.
	faultTimeout = 2 * time.Minute
	// faultFreeTime is the time between recovery and the next fault.
	faultFreeTime = 2 * time.Second
)

// A probe has one record in flight to one partition, and measures the longest time without an acknowledgement.
type probe struct {
	mu      sync.Mutex // guards the fields below
	last    time.Time  // of the latest acknowledgement
	longest time.Duration
}

// recordAck records the time of an acknowledgement.
func (p *probe) recordAck(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.longest = max(p.longest, now.Sub(p.last))
	p.last = now
}

// reset resets the longest time, for a new trial.
func (p *probe) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.longest = 0
}

// longestGap returns the longest time without an acknowledgement, and the time of the latest one.
func (p *probe) longestGap() (time.Duration, time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.longest, p.last
}

// probeOptions make the client retry soon, so that the outage is not longer than that of the servers:
// a stopped leader keeps its connections, so that the client looks for another leader only after a timeout.
func probeOptions(topic string) []kgo.Opt {
	return []kgo.Opt{
		kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.ProduceRequestTimeout(300 * time.Millisecond), kgo.RequestTimeoutOverhead(100 * time.Millisecond),
		kgo.DialTimeout(time.Second),
	}
}

// A trial has the state for the faults of one run: a cluster, a topic and a probe for each partition.
type trial struct {
	*run
	cluster *clusterInstance
	topic   string
	admin   *kadm.Client
	probes  []*probe
}

// fault measures for how long partitions acknowledge nothing after a leader is killed or stopped.
func (r *run) fault(ctx context.Context) error {
	instance, err := r.startOwnCluster(ctx)
	if err != nil {
		return err
	}
	defer instance.close()
	t := &trial{run: r, cluster: instance, topic: r.topicName(r.config.ID)}
	if _, err := createTopic(ctx, instance.Cluster, r.spec(t.topic, r.config, len(instance.Nodes))); err != nil {
		return err
	}
	cl, err := connect(instance.Cluster)
	if err != nil {
		return err
	}
	defer cl.Close()
	t.admin = kadm.NewClient(cl)
	probing, cancel := context.WithCancel(ctx)
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	for partition := range r.config.Partitions {
		p := &probe{last: time.Now()}
		t.probes = append(t.probes, p)
		own, err := connect(instance.Cluster, probeOptions(t.topic)...)
		if err != nil {
			return err
		}
		probes.Go(func() { // cancel stops it
			defer own.Close()
			for probing.Err() == nil {
				if own.ProduceSync(probing, &kgo.Record{Partition: int32(partition), Value: []byte("x")}).FirstErr() == nil {
					p.recordAck(time.Now())
					_ = sleep.For(probing, probeEvery) // The loop checks the context.
				}
			}
		})
	}
	for range r.config.trials(r.peer.System.Name()) {
		for _, fault := range []string{partKill, partStop} {
			if err := t.injectFault(ctx, fault); err != nil {
				return fmt.Errorf("%s a leader: %w", fault, err)
			}
		}
	}
	return nil
}

// injectFault kills or stops the leader of the first partition, and measures the time until all partitions are writable again.
func (t *trial) injectFault(ctx context.Context, fault string) error {
	ctx, cancel := context.WithTimeout(ctx, faultTimeout)
	defer cancel()
	t.reportProgress("wait", 0)
	leader, err := awaitLeader(ctx, t.admin, t.cluster.Cluster, t.topic)
	if err != nil {
		return err
	}
	if err := sleep.For(ctx, faultFreeTime); err != nil {
		return err
	}
	for _, p := range t.probes {
		p.reset()
	}
	t.reportProgress(fault, 0)
	start := time.Now()
	if fault == partKill {
		leader.Kill()
	} else {
		leader.Pause()
		defer leader.Resume()
	}
	if err := t.awaitAcksSince(ctx, start); err != nil {
		return err
	}
	var gap time.Duration
	for _, p := range t.probes {
		longest, _ := p.longestGap()
		gap = max(gap, longest)
	}
	leader.Resume()
	err = t.report(measurement{part: fault, started: start, config: t.config, figures: Figures{FigureGap: gap.Seconds()}})
	return errors.Join(err, t.restartNode(ctx, leader))
}

// restartNode restarts a node if it has exited: after being stopped for seconds a node may assume that
// its disk hung, or find that its session has expired.
func (t *trial) restartNode(ctx context.Context, node *Node) error {
	select {
	case <-node.Done():
	case <-time.After(faultFreeTime):
		return ctx.Err()
	}
	return node.Start(t.cluster.log)
}

// awaitAcksSince waits until each partition has acknowledged a record that was sent after a time.
func (t *trial) awaitAcksSince(ctx context.Context, since time.Time) error {
	for {
		all := true
		for _, p := range t.probes {
			_, last := p.longestGap()
			// A record that was in flight at the time of the fault may still be acknowledged, so only later ones count.
			all = all && last.Sub(since) > 100*time.Millisecond
		}
		if all {
			return nil
		}
		if err := sleep.For(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait until all partitions are writable: %w", err)
		}
	}
}

// recovery measures the restart of a cluster with data on disk after all nodes were killed.
func (r *run) recovery(ctx context.Context) error {
	if err := r.checkSpace(r.config); err != nil {
		return err
	}
	instance, err := r.startOwnCluster(ctx)
	if err != nil {
		return err
	}
	defer instance.close()
	topic := r.topicName(r.config.ID)
	if err := r.prefill(ctx, instance, r.spec(topic, r.config, len(instance.Nodes))); err != nil {
		return err
	}
	for range max(r.config.Trials, 1) {
		r.reportProgress("kill all", 0)
		instance.Kill()
		if err := instance.Start(instance.log); err != nil {
			return err
		}
		start := time.Now()
		if err := nextAck(ctx, instance.Cluster, topic); err != nil {
			return err
		}
		err := r.report(measurement{started: start, config: r.config, figures: Figures{FigureReady: time.Since(start).Seconds()}})
		if err != nil {
			return err
		}
	}
	return nil
}
