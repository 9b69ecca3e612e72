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
	cluster          *Cluster
	topic            string
	leader, follower *client.Client // use only HTTP, and only that node
	batching         *client.Client // sends concurrent appends together, over the Kafka protocol
	leaderPID        int
}

// withEventStore calls use with a new topic in which the given config is true.
func (r *run) withEventStore(ctx context.Context, c *Cluster, config string, use func(*eventStore) error) error {
	spec := topicSpec{name: r.topicName(r.config.ID), partitions: 1, replicas: len(c.Nodes), configs: map[string]string{config: "true"}}
	_, err := createTopic(ctx, c, spec)
	// A new cluster rejects tags until all its nodes have joined.
	for start := time.Now(); errors.Is(err, kerr.PolicyViolation) && time.Since(start) < limit && pause(ctx, pollInterval) == nil; {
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
	admin := kadm.NewClient(kafka)
	leader, err := awaitLeader(ctx, admin, c, spec.name)
	if err != nil {
		return err
	}
	s, at := &eventStore{cluster: c, topic: spec.name, leaderPID: leader.PID()}, slices.Index(c.Nodes, leader)
	for field, config := range map[**client.Client]client.Config{
		&s.leader:   {HTTP: []string{c.HTTP[at]}},
		&s.follower: {HTTP: []string{c.HTTP[(at+1)%len(c.HTTP)]}},
		&s.batching: {HTTP: c.HTTP, Brokers: c.Brokers},
	} {
		if *field, err = client.New(config); err != nil {
			return err
		}
		defer (*field).Close()
	}
	if err := use(s); err != nil {
		return err
	}
	now, err := awaitLeader(ctx, admin, c, spec.name)
	if err == nil && now != leader {
		return errors.New("the topic's leader changed, so the last figures include forwarding; run the workload again")
	}
	return err
}
