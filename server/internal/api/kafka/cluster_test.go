package kafka_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/tests/testcluster"
)

// cluster starts three nodes in memory and returns the addresses of their Kafka listeners by node.
func cluster(t testing.TB) map[int32]string {
	t.Helper()
	addresses, _ := clusterOf(t)
	return addresses
}

// clusterOf is cluster with changes to the nodes' configuration, but also returns the nodes.
func clusterOf(t testing.TB, change ...func(*server.Config)) (map[int32]string, map[int32]*server.Server) {
	t.Helper()
	// Under the race detector, copying a batch of 32 MiB takes seconds and must not cause an election.
	patient := func(c *server.Config) { c.Timing.Heartbeat = 10 * time.Second }
	c := testcluster.Embedded(t, 3, append([]func(*server.Config){patient}, change...)...)
	addresses, servers := map[int32]string{}, map[int32]*server.Server{}
	for node := 1; node <= c.Size; node++ {
		addresses[int32(node)], servers[int32(node)] = c.Kafka(node), c.Server(node)
	}
	return addresses, servers
}

// waitFor calls ready until it returns nil.
func waitFor(t testing.TB, what string, ready func() error) {
	t.Helper()
	testcluster.Eventually(t, what, func(context.Context) error { return ready() })
}

// A node that does not lead a partition returns NOT_LEADER and, in versions that support it, the leader and
// its address.
func TestOtherNodesNameTheLeader(t *testing.T) {
	addresses := cluster(t)
	a := &apiTest{TB: t, conn: dialNode(t, addresses[1]), version: 9}
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(7)
	create.TimeoutMillis = 60_000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "led", 1, -1
	create.Topics = append(create.Topics, topic)
	created := roundTrip(t, a.conn, create).(*kmsg.CreateTopicsResponse).Topics[0]
	a.code("create", created.ErrorCode, 0)
	a.check("three copies", created.ReplicationFactor == 3, created)
	a.topicID = created.TopicID

	metadata := kmsg.NewPtrMetadataRequest()
	metadata.SetVersion(12)
	var leader int32
	for id, address := range addresses {
		conn := dialNode(t, address)
		waitFor(t, fmt.Sprintf("a leader, as node %d knows it", id), func() error {
			out := roundTrip(t, conn, metadata).(*kmsg.MetadataResponse)
			if len(out.Brokers) != 3 || len(out.Topics) != 1 || out.Topics[0].Partitions[0].ErrorCode != 0 {
				return fmt.Errorf("%+v", out)
			}
			leader = out.Topics[0].Partitions[0].Leader
			return nil
		})
	}
	for id, address := range addresses {
		if id == leader {
			continue
		}
		conn := dialNode(t, address)
		for version := int16(3); version <= 11; version++ {
			out := roundTrip(t, conn, produceRequest(version, "led", batch(t, 1000, "x"))).(*kmsg.ProduceResponse)
			p := out.Topics[0].Partitions[0]
			a.code("produce", p.ErrorCode, 6)
			told := p.CurrentLeader.LeaderID == leader && len(out.Brokers) == 1 && out.Brokers[0].NodeID == leader &&
				fmt.Sprintf("%s:%d", out.Brokers[0].Host, out.Brokers[0].Port) == addresses[leader]
			a.check(fmt.Sprint("leader in produce ", version), told == (version >= 10), out)
		}
		for version := int16(4); version <= 17; version++ {
			out := roundTrip(t, conn, a.fetchVersion(version, "led", 0, nil)).(*kmsg.FetchResponse)
			p := out.Topics[0].Partitions[0]
			a.code("fetch", p.ErrorCode, 6)
			a.check(fmt.Sprint("leader in fetch ", version), (p.CurrentLeader.LeaderID == leader) == (version >= 12), out)
			told := len(out.Brokers) == 1 && fmt.Sprintf("%s:%d", out.Brokers[0].Host, out.Brokers[0].Port) == addresses[leader]
			a.check(fmt.Sprint("its address in fetch ", version), told == (version >= 16), out)
		}
	}
	ctx := produceTimeout(t)
	producer := client(t, addresses[leader%3+1], kgo.DefaultProduceTopic("led"))
	for i := range 100 {
		if err := producer.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(i))).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

// In-sync and offline replicas show the actual state, not the assignment.
func TestMetadataInSyncReplicas(t *testing.T) {
	addresses, servers := clusterOf(t)
	ctx := produceTimeout(t)
	c := client(t, addresses[1], kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation())
	if err := c.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.SetVersion(12)
	describe := kmsg.NewPtrDescribeClusterRequest()
	expect := func(id int32, inSync, offline []int32) {
		t.Helper()
		conn := dialNode(t, addresses[id])
		waitFor(t, fmt.Sprintf("replicas as node %d knows them", id), func() error {
			out := roundTrip(t, conn, metadata).(*kmsg.MetadataResponse)
			if len(out.Topics) != 1 || len(out.Topics[0].Partitions) == 0 {
				return fmt.Errorf("%+v", out)
			}
			var brokers, described []int32
			for _, b := range out.Brokers {
				brokers = append(brokers, b.NodeID)
			}
			for _, b := range roundTrip(t, conn, describe).(*kmsg.DescribeClusterResponse).Brokers {
				described = append(described, b.NodeID)
			}
			if !slices.Equal(brokers, inSync) || !slices.Equal(described, inSync) {
				return fmt.Errorf("brokers %v, described as %v; wanted %v", brokers, described, inSync)
			}
			for _, p := range out.Topics[0].Partitions {
				if !slices.Equal(slices.Sorted(slices.Values(p.Replicas)), []int32{1, 2, 3}) || !slices.Equal(p.ISR, inSync) || !slices.Equal(p.OfflineReplicas, offline) {
					return fmt.Errorf("replicas %v, in sync %v, offline %v; wanted in sync %v, offline %v", p.Replicas, p.ISR, p.OfflineReplicas, inSync, offline)
				}
			}
			return nil
		})
	}
	expect(1, []int32{1, 2, 3}, []int32{})
	expect(3, []int32{1, 2, 3}, []int32{})
	if err := servers[2].Close(); err != nil {
		t.Fatal(err)
	}
	expect(1, []int32{1, 3}, []int32{2})
	describe.SetVersion(2)
	describe.IncludeFencedBrokers = true
	for i, b := range roundTrip(t, dialNode(t, addresses[1]), describe).(*kmsg.DescribeClusterResponse).Brokers {
		if b.NodeID != int32(i)+1 || b.IsFenced != (b.NodeID == 2) || b.Port == 0 {
			t.Errorf("with fenced brokers: %+v", b)
		}
	}
	describe.IncludeFencedBrokers = false
	expect(3, []int32{1, 3}, []int32{2})
	waitFor(t, "groups of a cluster with a dead node", func() error { // It may have been the coordinator.
		groups, err := kadm.NewClient(c).ListGroups(ctx)
		if len(groups) != 0 {
			t.Errorf("groups: %v", groups)
		}
		return err
	})
}

// Batches up to the maximum of max.message.bytes are replicated in a cluster of three nodes.
func TestLargestBatchIsReplicated(t *testing.T) {
	addresses := cluster(t)
	ctx := produceTimeout(t)
	c := client(t, addresses[1], kgo.DefaultProduceTopic("large"), kgo.ConsumeTopics("large"), kgo.ProducerBatchMaxBytes(meta.MaxMessageBytes),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.FetchMaxBytes(64<<20), kgo.FetchMaxPartitionBytes(64<<20),
		kgo.ProduceRequestTimeout(longest/2), kgo.RequestTimeoutOverhead(longest/2)) // a client that times out earlier would send it again
	create := kmsg.NewPtrCreateTopicsRequest()
	create.TimeoutMillis = 60_000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "large", 1, -1
	config := kmsg.NewCreateTopicsRequestTopicConfig()
	config.Name, config.Value = "max.message.bytes", new(strconv.Itoa(meta.MaxMessageBytes))
	topic.Configs = append(topic.Configs, config)
	create.Topics = append(create.Topics, topic)
	created, err := create.RequestWith(ctx, c)
	if err != nil || created.Topics[0].ErrorCode != 0 {
		t.Fatalf("create: %+v, %v", created, err)
	}
	size := meta.MaxMessageBytes - 1024
	if raceDetected { // it would take 3 GB and up to minutes; 9 MiB are also sent to followers alone
		size = 9 << 20
	}
	value := bytes.Repeat([]byte("0123456789abcdef"), size/16)
	if err := c.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	fetched := c.PollRecords(ctx, 1)
	if got := fetched.Records(); fetched.Err() != nil || len(got) != 1 || !bytes.Equal(got[0].Value, value) {
		t.Fatalf("%d records, %v", len(got), fetched.Err())
	}
}
