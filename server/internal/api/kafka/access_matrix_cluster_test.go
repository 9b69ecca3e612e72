package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/server"
)

// TestAccessAfterALeaderChange: the nodes that are left know the users and ACLs, and change them.
func TestAccessAfterALeaderChange(t *testing.T) {
	ctx := produceTimeout(t)
	folder := t.TempDir()
	hosts := []string{"127.0.0.1"}
	if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: hosts, 2: hosts, 3: hosts}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	own, err := certs.OpenClient(folder)
	if err != nil {
		t.Fatal(err)
	}
	addresses, servers := clusterOf(t, func(c *server.Config) {
		c.Certs, c.ClientCerts, c.Auth = folder, server.ClientCertsRequested, server.AuthRequired
		c.Timing.Heartbeat = 0
	})
	seeds := kgo.SeedBrokers(addresses[1], addresses[2], addresses[3])
	n := &securedNode{t, addresses[1], own.Client()}
	admin := kadm.NewClient(n.client(nil, seeds))
	if _, err := admin.CreateTopic(ctx, 6, -1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	writers := map[string]*kgo.Client{}
	for _, user := range []string{"alice", "bob"} {
		n.addUser(ctx, user, "secret")
		mechanism := scram.Auth{User: user, Pass: "secret"}.AsSha256Mechanism()
		writers[user] = n.client(mechanism, seeds, kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.RecordDeliveryTimeout(longest), kgo.MetadataMinAge(50*time.Millisecond))
	}
	write := kadm.NewACLs().Topics("orders").AllowHosts().Operations(kadm.OpWrite).ResourcePatternType(kadm.ACLPatternLiteral)
	n.allow(ctx, write.Allow("User:alice"))
	expect := func(when string, want map[string]error) {
		t.Helper()
		for user, err := range want {
			waitFor(t, fmt.Sprintf("%s %s", user, when), func() error { return writesToAll(ctx, writers[user], err) })
		}
	}
	expect("before", map[string]error{"alice": nil, "bob": kerr.TopicAuthorizationFailed})

	metadata, err := admin.BrokerMetadata(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := servers[metadata.Controller].Close(); err != nil {
		t.Fatal(err)
	}
	expect("after", map[string]error{"alice": nil, "bob": kerr.TopicAuthorizationFailed})
	if deleted, err := admin.DeleteACLs(ctx, kadm.NewACLs().AnyResource().Allow("User:alice").AllowHosts().Operations(kadm.OpAny).ResourcePatternType(kadm.ACLPatternAny)); err != nil || len(deleted[0].Deleted) != 1 {
		t.Fatalf("revoke: %+v, %v", deleted, err)
	}
	if created, err := admin.CreateACLs(ctx, write.Allow("User:bob")); err != nil || created[0].Err != nil {
		t.Fatalf("allow: %+v, %v", created, err)
	}
	expect("after the change", map[string]error{"alice": kerr.TopicAuthorizationFailed, "bob": nil})
}

// writesToAll returns an error unless writing to all partitions ends with the wanted error.
func writesToAll(ctx context.Context, writer *kgo.Client, want error) error {
	for range 6 {
		if err := writer.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); !errors.Is(err, want) {
			return fmt.Errorf("got %w, wanted %w", err, want)
		}
	}
	return nil
}
