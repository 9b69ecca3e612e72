package kafka_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// virtualSession connects to a node in virtual time, for the topic "t".
func virtualSession(t *testing.T, c *testcluster.Virtual, node int32, version int16) *sessionTest {
	t.Helper()
	conn, err := c.Pipes.Host("client").Dial(t.Context(), c.Kafka(int(node)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &sessionTest{apiTest: &apiTest{TB: t, conn: conn, version: version}, topicName: "t", maxBytes: 1 << 20}
}

func passVirtualTime(d time.Duration) { _ = sleep.For(context.Background(), d) }

// sessionsInRack returns a cluster, sessions with the leader and with the follower in the client's rack, and their nodes.
func sessionsInRack(t *testing.T, version int16) (c *testcluster.Virtual, far, near *sessionTest, leader, follower int32) {
	t.Helper()
	c = testcluster.NewVirtual(t, 3, func(c *server.Config) {
		c.BrokerConfigs = map[string]string{"broker.rack": fmt.Sprint(c.Node), "log.retention.ms": "-1"}
	})
	first := virtualSession(t, c, 1, version)
	first.create(1)
	passVirtualTime(time.Minute) // The balancer settles.
	leader = roundTrip(t, first.conn, &kmsg.MetadataRequest{Version: 12}).(*kmsg.MetadataResponse).Topics[0].Partitions[0].Leader
	follower = leader%3 + 1
	far, near = virtualSession(t, c, leader, version), virtualSession(t, c, follower, version)
	for _, s := range []*sessionTest{far, near} {
		s.topicID, s.rack = first.topicID, fmt.Sprint(follower)
	}
	return c, far, near, leader, follower
}

func TestFollowerReadsInSessions(t *testing.T) {
	for _, version := range []int16{11, 17} {
		bubble.Test(t, func(t *testing.T) {
			_, far, near, leader, follower := sessionsInRack(t, version)
			p := far.fetch("before the lease", 0, map[int32]int64{0: 0}, nil, 0)[0]
			far.check("no redirect", p.PreferredReadReplica == -1, p)
			passVirtualTime(2 * time.Second)
			p = far.fetch("only the redirect is new", 0, nil, nil, 0)[0]
			far.check("redirect", p.ErrorCode == 0 && p.PreferredReadReplica == follower, p)

			near.fetch("start", 0, map[int32]int64{0: 0}, nil, 0)
			near.fetch("nothing new", 0, nil, nil)
			far.produce(0, strings.Repeat("v", 100_000))
			passVirtualTime(time.Second)
			p = near.fetch("a record", 0, nil, nil, 0)[0]
			near.check("the record", len(p.RecordBatches) > 100_000 && p.PreferredReadReplica == -1, p.ErrorCode)
			p = near.fetch("beyond the end", 0, map[int32]int64{0: 2}, nil, 0)[0]
			near.check("back to the leader", p.ErrorCode == 0 && p.PreferredReadReplica == leader, p)

			alter := kmsg.NewPtrAlterClientQuotasRequest()
			alter.Entries = append(alter.Entries, quotaEntry("client-id", new("test"), setQuota("consumer_byte_rate", 1000)))
			far.code("set a quota", roundTrip(t, far.conn, alter).(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode, 0)
			passVirtualTime(time.Second)
			out := roundTrip(t, near.conn, near.request(map[int32]int64{0: 0})).(*kmsg.FetchResponse)
			near.check("the follower throttles", out.ThrottleMillis > 0, out.ThrottleMillis)
		})
	}
}

func TestFollowerChecksACLs(t *testing.T) {
	ctx, dir, local := produceTimeout(t), t.TempDir(), []string{"127.0.0.1"}
	if _, err := certs.Create(dir, certs.Set{Nodes: map[int32][]string{1: local, 2: local, 3: local}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	own, err := certs.OpenClient(dir)
	if err != nil {
		t.Fatal(err)
	}
	addresses, _ := clusterOf(t, func(c *server.Config) {
		c.Certs, c.ClientCerts, c.Auth = dir, server.ClientCertsRequested, server.AuthRequired
		c.BrokerConfigs = map[string]string{"broker.rack": fmt.Sprint(c.Node)}
	})
	n := &securedNode{t, addresses[1], own.Client()}
	options := []kgo.Opt{kgo.MaxVersions(kversion.V2_8_0()), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(50 * time.Millisecond)}
	n.addUser(ctx, "alice", "secret")
	admin, alice := n.client(nil, options...), n.client(scram.Auth{User: "alice", Pass: "secret"}.AsSha256Mechanism(), options...)
	if err := admin.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	leader, _, err := admin.PartitionLeader("t", 0)
	if err != nil {
		t.Fatal(err)
	}
	follower := leader%3 + 1
	fetch := func(as *kgo.Client, node int32) kmsg.FetchResponseTopicPartition {
		in := (&apiTest{}).fetchRequest("t", 0)
		in.Rack = fmt.Sprint(follower)
		out, err := in.RequestWith(ctx, as.Broker(int(node)))
		if err != nil {
			t.Fatal(err)
		}
		return out.Topics[0].Partitions[0]
	}
	waitFor(t, "a read from the follower", func() error {
		if far, near := fetch(admin, leader), fetch(admin, follower); len(near.RecordBatches) == 0 {
			return fmt.Errorf("got %+v and %+v", far, near)
		}
		return nil
	})
	for _, node := range []int32{leader, follower} {
		if got := fetch(alice, node); got.ErrorCode != kerr.TopicAuthorizationFailed.Code || len(got.RecordBatches) > 0 || got.PreferredReadReplica != -1 {
			t.Errorf("node %d, without an ACL: got %+v", node, got)
		}
	}
}
