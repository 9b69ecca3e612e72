package main

import (
	"context"
	"net"
	"strings"
	"testing"
)

// TestFirstBrokerWithoutPeers gives a command three brokers: one that finds none of its peers, a dead one and a healthy one.
func TestFirstBrokerWithoutPeers(t *testing.T) {
	healthy := newTestCluster(t, 3)
	healthy.startAll()
	healthy.createTopic("t", 1, nil)
	mustStela(t, "record\n", "produce", "t", "--brokers", healthy.kafka(1))

	starting := newTestCluster(t, 3)
	starting.start(1)
	eventually(t, "the node listens", func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", starting.kafka(1))
		if err != nil {
			return err
		}
		return conn.Close()
	})
	brokers := strings.Join([]string{starting.kafka(1), starting.kafka(2), healthy.kafka(1)}, ",")
	if out := mustStela(t, "", "consume", "t", "--from-beginning", "--exit", "--brokers", brokers); out != "record\n" {
		t.Errorf("consumed %q", out)
	}

	// A cluster of one node has no peers either, but must not be exchanged for another one.
	single := newTestCluster(t, 1)
	single.startAll()
	single.createTopic("own", 1, nil)
	if out := mustStela(t, "", "topic", "list", "--brokers", single.kafka(1)+","+healthy.kafka(1)); !strings.Contains(out, "own") {
		t.Errorf("topics of the first broker:\n%s", out)
	}
}
