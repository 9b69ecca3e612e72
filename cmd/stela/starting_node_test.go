package main

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
)

// TestFirstBrokerWithoutPeers gives a command three brokers: one that finds none of its peers, a dead one and a healthy one.
func TestFirstBrokerWithoutPeers(t *testing.T) {
	t.Parallel()
	healthy := newTestCluster(t, 3)
	healthy.StartAll()
	healthy.createTopic("t", 1, nil)
	mustStela(t, "record\n", "produce", "t", "--brokers", healthy.Kafka(1))

	starting := newTestCluster(t, 3)
	starting.Start(1)
	testcluster.Eventually(t, "the node listens", func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", starting.Kafka(1))
		if err != nil {
			return err
		}
		return conn.Close()
	})
	brokers := strings.Join([]string{starting.Kafka(1), starting.Kafka(2), healthy.Kafka(1)}, ",")
	if out := mustStela(t, "", "consume", "t", "--from-beginning", "--exit", "--brokers", brokers); out != "record\n" {
		t.Errorf("consumed %q", out)
	}

	// A cluster of one node has no peers either, but must not be exchanged for another one.
	single := newTestCluster(t, 1)
	single.StartAll()
	single.createTopic("own", 1, nil)
	if out := mustStela(t, "", "topic", "list", "--brokers", single.Kafka(1)+","+healthy.Kafka(1)); !strings.Contains(out, "own") {
		t.Errorf("topics of the first broker:\n%s", out)
	}
}
