package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

// The topic configs that make an event store, without and with an index of tags.
const (
	configEventStore = "eventstore.enable"
	configTags       = "eventstore.tags"
)

// The attributes of all events.
const (
	eventType   = "bench.event"
	eventSource = "/bench"
)

// eventData returns a JSON string of the given size.
func eventData(size int) []byte {
	return slices.Concat([]byte(`"`), bytes.Repeat([]byte("e"), max(size-2, 0)), []byte(`"`))
}

// streamKey returns the key of a numbered stream. All keys have the same length.
func streamKey(number int) string { return fmt.Sprintf("s%08d", number) }

// An eventStore is a topic with one partition, and a client for each way to reach it.
type eventStore struct {
	cluster  *Cluster
	topic    string
	admin    *kadm.Client
	nodes    []*client.Client // each uses only HTTP, and only one node
	batching *client.Client   // sends concurrent appends together, over the Kafka protocol

	// findLeader sets the remaining fields.
	leader, follower *client.Client
	leaderPID        int
}

// withEventStore calls use with a new topic in which the given config is true.
func (r *run) withEventStore(ctx context.Context, c *Cluster, config string, use func(*eventStore) error) error {
	spec := topicSpec{name: r.topicName(r.config.ID), partitions: 1, replicas: len(c.Nodes), configs: map[string]string{config: "true"}}
	_, err := createTopic(ctx, c, spec)
	// A new cluster rejects tags until all its nodes have joined.
	for start := time.Now(); errors.Is(err, kerr.PolicyViolation) && time.Since(start) < limit && sleep.For(ctx, pollInterval) == nil; {
		_, err = createTopic(ctx, c, spec)
	}
	if err != nil {
		return err
	}
	kafka, err := connect(c)
	if err != nil {
		return err
	}
	defer kafka.Close()
	s := &eventStore{cluster: c, topic: spec.name, admin: kadm.NewClient(kafka)}
	if s.batching, err = client.New(client.Config{HTTP: c.HTTP, Brokers: c.Brokers}); err != nil {
		return err
	}
	defer s.batching.Close()
	for _, address := range c.HTTP {
		node, err := client.New(client.Config{HTTP: []string{address}})
		if err != nil {
			return err
		}
		defer node.Close()
		s.nodes = append(s.nodes, node)
	}
	return use(s)
}

// findLeader waits until all replicas are in sync, and notes which node leads. Each measurement
// starts with it, because leadership may move and forwarding would distort the figures.
func (s *eventStore) findLeader(ctx context.Context) error {
	leader, err := awaitLeader(ctx, s.admin, s.cluster, s.topic)
	if err != nil {
		return err
	}
	at := slices.Index(s.cluster.Nodes, leader)
	s.leader, s.follower, s.leaderPID = s.nodes[at], s.nodes[(at+1)%len(s.nodes)], leader.PID()
	return nil
}
