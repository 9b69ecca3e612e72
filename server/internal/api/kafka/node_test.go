package kafka_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// longest bounds how long anything may take, with the race detector and on a busy machine.
const longest = 4 * time.Minute

// node starts a single node in memory and returns the address of its Kafka listener.
func node(t testing.TB, change ...func(*server.Config)) string {
	t.Helper()
	return nodeAddresses(t, change...)["PLAINTEXT"]
}

// nodeAddresses starts a single node in memory and returns its Kafka addresses by listener.
func nodeAddresses(t testing.TB, change ...func(*server.Config)) map[string]string {
	t.Helper()
	// The tests' records are dated 1970, and must not expire when a test runs slowly.
	keep := func(c *server.Config) { c.Timing.Retention = time.Hour }
	return testcluster.Embedded(t, 1, append([]func(*server.Config){keep}, change...)...).Server(1).Addresses().Kafka
}

func dialNode(t testing.TB, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func client(t testing.TB, address string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(address)}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// produceTimeout ends a test that hangs.
func produceTimeout(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), longest)
	t.Cleanup(cancel)
	return ctx
}
