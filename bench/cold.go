package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	// headStart is the time after which a node that has started alone keeps asking for votes.
	headStart = time.Second
	// maxRestarts bounds the attempts to elect the right leaders.
	maxRestarts = 20
)

// emptyCaches leaves a cluster's data only on the disk. Stela has caches of its own, so it restarts.
func (r *run) emptyCaches(ctx context.Context, instance *clusterInstance, topic string) error {
	if stela, ok := r.peer.System.(*Stela); ok {
		if err := restartWithLeaders(ctx, instance, topic, stela.Spread); err != nil {
			return err
		}
	}
	return evictFiles(instance.dir)
}

// restartWithLeaders restarts Stela until a topic's leaders are on one node, or spread over all. Every node that
// leads a shard reads the log that all shards share, so the cost of a read depends on their places. A calm
// cluster gathers its leaders by itself, but only after ten minutes.
func restartWithLeaders(ctx context.Context, instance *clusterInstance, topic string, spread bool) error {
	want := 1
	if spread {
		want = len(instance.Nodes)
	}
	for range maxRestarts {
		if err := restartInOrder(ctx, instance, topic); err != nil {
			return err
		}
		if got, err := countLeaders(ctx, instance.Cluster, topic, spread); err != nil || got == want {
			return err
		}
	}
	return fmt.Errorf("the leaders were not on %d of the nodes after %d restarts", want, maxRestarts)
}

// restartInOrder gives the first node a head start, so that it usually wins all elections.
func restartInOrder(ctx context.Context, instance *clusterInstance, topic string) error {
	instance.Stop()
	for i, node := range instance.Nodes {
		if err := node.Start(instance.log); err != nil {
			return err
		}
		if i == 0 {
			if err := sleep.For(ctx, headStart); err != nil {
				return err
			}
		}
	}
	for _, node := range instance.Nodes {
		if err := untilAck(ctx, instance.Cluster, node.checkReady); err != nil {
			return err
		}
	}
	_, err := instance.Leader(ctx, topic)
	return err
}

// countLeaders returns how many nodes lead a topic's partitions. It elects the preferred leaders first if spread is set.
func countLeaders(ctx context.Context, c *Cluster, topic string, spread bool) (int, error) {
	cl, err := connect(c)
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	if spread {
		if _, err := admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil); err != nil {
			return 0, fmt.Errorf("elect the preferred leaders: %w", err)
		}
	}
	metadata, err := admin.Metadata(ctx, topic)
	if err != nil {
		return 0, fmt.Errorf("ask for leaders: %w", err)
	}
	leaders := map[int32]bool{}
	for _, partition := range metadata.Topics[topic].Partitions {
		leaders[partition.Leader] = true
	}
	return len(leaders), nil
}
