package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/sleep"
)

// The parts of KindDistance.
const (
	partNoDistance   = "no distance"
	partTwoRegions   = "two regions"
	partThreeRegions = "three regions"
)

// homeRegion is where Stela keeps its leaders.
const homeRegion = "east"

// jvmWarmFactor is how many times longer the warm-up of a new Kafka cluster is.
const jvmWarmFactor = 12

var (
	twoRegions   = []string{homeRegion, homeRegion, "west"}
	threeRegions = []string{homeRegion, "west", "north"}
)

// distance measures the same producers with the nodes in one, two and three regions.
func (r *run) distance(ctx context.Context) error {
	if !isStela(r.peer.System) {
		return r.distantKafka(ctx)
	}
	if err := r.distantStela(ctx, partNoDistance, newGeography(twoRegions, 0)); err != nil {
		return err
	}
	if err := r.distantStela(ctx, partTwoRegions, newGeography(twoRegions, r.config.Delay)); err != nil {
		return err
	}
	return r.distantStela(ctx, partThreeRegions, newGeography(threeRegions, r.config.Delay))
}

func (r *run) distantStela(ctx context.Context, part string, g *geography) error {
	instance, err := r.startIn(ctx, g)
	if err != nil {
		return err
	}
	defer instance.close()
	topic := r.topicName(r.config.ID)
	if _, err := createTopic(ctx, instance.Cluster, r.spec(topic, r.config, len(instance.Nodes))); err != nil {
		return err
	}
	if err := leadFromHome(ctx, instance, topic); err != nil {
		return fmt.Errorf("move the leaders to the region %s: %w", homeRegion, err)
	}
	return r.produceTogether(ctx, part, instance.Cluster, topic, r.config.Warm)
}

// distantKafka measures three regions only: a broker has one address for all its peers, so a relay
// cannot tell a neighbour from a distant one. The JVMs stay up between the turns.
func (r *run) distantKafka(ctx context.Context) error {
	name, warm := r.peer.System.Name(), r.config.Warm
	if r.shared[name] == nil {
		instance, err := r.startIn(ctx, newGeography(threeRegions, r.config.Delay))
		if err != nil {
			return err
		}
		r.shared[name], warm = instance, warm*jvmWarmFactor
	}
	c, topic := r.shared[name].Cluster, r.topicName(r.config.ID)
	if _, err := createTopic(ctx, c, r.spec(topic, r.config, len(c.Nodes))); err != nil {
		return err
	}
	if err := r.produceTogether(ctx, partThreeRegions, c, topic, warm); err != nil {
		return err
	}
	return deleteTopic(ctx, c, topic)
}

// startIn starts a cluster in a geography, which ends with it.
func (r *run) startIn(ctx context.Context, g *geography) (*clusterInstance, error) {
	r.reportProgress("start", 0)
	instance, err := r.prepareIn(ctx, r.peer, len(g.regions), g)
	if err != nil {
		return nil, err
	}
	if _, err := instance.startAll(ctx); err != nil {
		instance.close()
		return nil, err
	}
	return instance, nil
}

// leadFromHome sets leader.racks, and waits until it holds for a topic.
func leadFromHome(ctx context.Context, instance *clusterInstance, topic string) error {
	cl, err := connect(instance.Cluster)
	if err != nil {
		return err
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	// A new cluster rejects the config until it has reached its feature level.
	err = untilAck(ctx, instance.Cluster, func(ctx context.Context) error {
		altered, err := admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "leader.racks", Value: new(homeRegion)}})
		for _, response := range altered {
			err = errors.Join(err, response.Err)
		}
		return err
	})
	if err != nil {
		return err
	}
	return untilAck(ctx, instance.Cluster, func(ctx context.Context) error {
		metadata, err := admin.Metadata(ctx, topic)
		details := metadata.Topics[topic]
		for number, partition := range details.Partitions {
			if partition.Leader < 1 || instance.geography.regions[partition.Leader-1] != homeRegion {
				return fmt.Errorf("the leader of partition %d is node %d", number, partition.Leader)
			}
		}
		return errors.Join(err, details.Err)
	})
}

// produceTogether reports a part in which the workload's Clients share its Rate, after warm records at that rate.
func (r *run) produceTogether(ctx context.Context, part string, c *Cluster, topic string, warm int64) error {
	if err := r.waitForIdleDisk(ctx); err != nil {
		return err
	}
	share, producers := r.config, make([]*producer, r.config.Clients)
	share.Rate /= len(producers)
	for i := range producers {
		p, err := newProducer(c, topic, share)
		if err != nil {
			return err
		}
		defer p.Close()
		p.seed(uint64(i))
		producers[i] = p
	}
	send := func(m *meter, records int64) error {
		group, ctx := errgroup.WithContext(ctx)
		for i, p := range producers {
			p.config.Records = max(1, records/int64(len(producers)))
			group.Go(func() error {
				// The producers take turns, so that the records arrive evenly instead of in bursts.
				if err := sleep.For(ctx, time.Duration(i)*time.Second/time.Duration(r.config.Rate)); err != nil {
					return err
				}
				return p.Run(ctx, m, func(int64) {})
			})
		}
		return group.Wait()
	}
	r.reportProgress("warm up", 0)
	if err := send(newMeter(r.kernel, subject{}), warm); err != nil {
		return err
	}
	r.reportProgress("measure", 0)
	f, err := r.measureWithLoad(ctx, c, func(m *meter) error { return send(m, r.config.Records) })
	if err != nil {
		return err
	}
	f.part = part
	return r.report(f)
}
