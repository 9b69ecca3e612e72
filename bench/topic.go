package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	// adminTimeout is for admin requests: creating thousands of partitions may take long.
	adminTimeout = 2 * time.Minute
	// metadataMinAge is short, so that clients notice new topics and leaders soon.
	metadataMinAge = 100 * time.Millisecond
	// pollInterval is how often a condition is checked while waiting for it.
	pollInterval = 10 * time.Millisecond
)

// baseOptions returns the options of all clients.
func baseOptions(c *Cluster) []kgo.Opt {
	options := []kgo.Opt{
		kgo.SeedBrokers(c.Brokers...), kgo.ClientID("stela-bench"), kgo.MetadataMinAge(metadataMinAge), kgo.AlwaysRetryEOF(),
	}
	if c.TLS != nil {
		return append(options, kgo.DialTLSConfig(c.TLS))
	}
	return append(options, kgo.DialTimeout(5*time.Second))
}

// connect returns a client of a cluster. The caller closes it.
func connect(c *Cluster, options ...kgo.Opt) (*kgo.Client, error) {
	cl, err := kgo.NewClient(append(baseOptions(c), options...)...)
	if err != nil {
		return nil, fmt.Errorf("set up a client: %w", err)
	}
	return cl, nil
}

// A topicSpec describes a topic to create.
type topicSpec struct {
	name       string
	partitions int
	replicas   int
	configs    map[string]string
}

// createTopic creates a topic and waits until each of its partitions has acknowledged a record. It returns how long that took.
func createTopic(ctx context.Context, c *Cluster, spec topicSpec) (time.Duration, error) {
	cl, err := connect(c,
		kgo.DefaultProduceTopic(spec.name), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MaxBufferedRecords(spec.partitions+1), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	configs := map[string]*string{}
	for name, value := range spec.configs {
		configs[name] = &value
	}
	admin := kadm.NewClient(cl)
	admin.SetTimeoutMillis(int32(adminTimeout.Milliseconds()))
	start := time.Now()
	created, err := admin.CreateTopic(ctx, int32(spec.partitions), int16(spec.replicas), configs, spec.name)
	if err == nil {
		err = created.Err
	}
	if err != nil {
		return 0, fmt.Errorf("create topic %s: %w", spec.name, err)
	}
	if err := waitForLeaders(ctx, admin, spec); err != nil {
		return 0, fmt.Errorf("wait for the leaders of topic %s: %w", spec.name, err)
	}
	var key []byte
	if spec.configs["cleanup.policy"] == "compact" {
		key = []byte("x") // required there; a topic with streams would accept it in one partition only
	}
	var answered sync.WaitGroup
	refused := make([]error, spec.partitions)
	for partition := range spec.partitions {
		answered.Add(1)
		cl.Produce(ctx, &kgo.Record{Partition: int32(partition), Key: key, Value: []byte("x")}, func(_ *kgo.Record, err error) {
			refused[partition] = err
			answered.Done()
		})
	}
	answered.Wait()
	if err := errors.Join(refused...); err != nil {
		return 0, fmt.Errorf("write to each partition of topic %s: %w", spec.name, err)
	}
	return time.Since(start), nil
}

// waitForLeaders waits until every partition has a leader.
func waitForLeaders(ctx context.Context, admin *kadm.Client, spec topicSpec) error {
	for {
		metadata, err := admin.Metadata(ctx, spec.name)
		if err == nil {
			details := metadata.Topics[spec.name].Partitions
			led := 0
			for _, partition := range details {
				if partition.Leader >= 0 && partition.Err == nil {
					led++
				}
			}
			if led == spec.partitions {
				return nil
			}
		}
		if waited := sleep.For(ctx, pollInterval); waited != nil {
			return errors.Join(waited, err)
		}
	}
}

// awaitLeader waits until every replica is in sync, and returns the node that leads the first partition.
func awaitLeader(ctx context.Context, admin *kadm.Client, c *Cluster, topic string) (*Node, error) {
	for {
		leader, err := leaderNode(ctx, admin, c, topic)
		if err == nil {
			return leader, nil
		}
		if waited := sleep.For(ctx, pollInterval); waited != nil {
			return nil, errors.Join(waited, err)
		}
	}
}

func leaderNode(ctx context.Context, admin *kadm.Client, c *Cluster, topic string) (*Node, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // A stopped node does not answer.
	defer cancel()
	metadata, err := admin.Metadata(ctx, topic)
	if err != nil {
		return nil, fmt.Errorf("ask for leaders: %w", err)
	}
	partitions := metadata.Topics[topic].Partitions
	for number, partition := range partitions {
		if len(partition.ISR) < len(c.Nodes) || partition.Leader < 0 {
			return nil, fmt.Errorf("partition %d has %d replicas in sync", number, len(partition.ISR))
		}
	}
	for _, node := range c.Nodes {
		if len(partitions) > 0 && node.ID == partitions[0].Leader {
			return node, nil
		}
	}
	return nil, errors.New("the leader of partition 0 is not a node of the cluster")
}

// deleteTopic deletes a topic. The server removes its files later.
func deleteTopic(ctx context.Context, c *Cluster, name string) error {
	cl, err := connect(c)
	if err != nil {
		return err
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	admin.SetTimeoutMillis(int32(adminTimeout.Milliseconds()))
	if _, err := admin.DeleteTopics(ctx, name); err != nil {
		return fmt.Errorf("delete topic %s: %w", name, err)
	}
	return nil
}

// firstAck creates a topic with one partition and waits until it has acknowledged a record. The name must
// be new.
func firstAck(ctx context.Context, c *Cluster, name string) error {
	return untilAck(ctx, c, func(ctx context.Context) error { return tryAck(ctx, c, name, true) })
}

// nextAck waits until an existing topic has acknowledged a record.
func nextAck(ctx context.Context, c *Cluster, name string) error {
	return untilAck(ctx, c, func(ctx context.Context) error { return tryAck(ctx, c, name, false) })
}

// untilAck repeats try until it succeeds.
func untilAck(ctx context.Context, c *Cluster, try func(context.Context) error) error {
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if ended := c.Check(); ended != nil {
			return ended
		}
		if waited := sleep.For(ctx, pollInterval/2); waited != nil {
			return fmt.Errorf("wait for an acknowledgement: %w (%w)", waited, err)
		}
	}
}

// ackTimeout is the timeout of tryAck.
const ackTimeout = 500 * time.Millisecond

// tryAck makes one attempt to produce a record. It uses a new client, since one that has failed would wait before it tries again.
func tryAck(ctx context.Context, c *Cluster, name string, create bool) error {
	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()
	// The client's default backoff of 250 ms and more would dominate the measured time.
	cl, err := connect(c, kgo.DefaultProduceTopic(name), kgo.ProducerLinger(0), kgo.RetryBackoffFn(func(int) time.Duration { return pollInterval }))
	if err != nil {
		return err
	}
	defer cl.Close()
	if create {
		_, err := kadm.NewClient(cl).CreateTopic(ctx, 1, int16(len(c.Nodes)), nil, name)
		// An earlier attempt may have created it. With any other error there is no topic, and the client would wait for it until the timeout.
		if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return fmt.Errorf("create topic %s: %w", name, err)
		}
	}
	return cl.ProduceSync(ctx, &kgo.Record{Value: []byte("x")}).FirstErr()
}
