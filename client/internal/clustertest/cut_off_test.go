package clustertest

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestProducerLeavesANodeThatIsCutOff(t *testing.T) {
	for _, id := range []string{"kgo", "stela"} {
		t.Run(id, func(t *testing.T) { testCutOff(t, id) })
	}
}

func testCutOff(t *testing.T, clientID string) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.NewVirtual(t, 3)
		produce := func() error {
			producer, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka(1)), kgo.Dialer(c.ClientConfig().Dial), kgo.ClientID(clientID), kgo.AllowAutoTopicCreation())
			if err != nil {
				return err
			}
			defer producer.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return errors.Join(producer.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(), sleep.For(ctx, time.Second))
		}
		before := produce()
		c.Isolate(1)
		if err := errors.Join(before, sleep.For(t.Context(), 10*time.Second), produce()); err != nil {
			t.Fatal(err)
		}
	})
}

func TestLastNodeKeepsItsConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.NewVirtual(t, 3)
		c.Stop(2)
		c.Stop(3)
		var dials atomic.Int32
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka(1)), kgo.DisableClientMetrics(), kgo.Dialer(func(ctx context.Context, kind, address string) (net.Conn, error) {
			dials.Add(1)
			return c.ClientConfig().Dial(ctx, kind, address)
		}))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		for range 20 {
			_, failure := client.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrMetadataRequest())
			err = errors.Join(err, failure, sleep.For(t.Context(), time.Second))
		}
		if err != nil || dials.Load() != 1 {
			t.Errorf("got %d connections, want 1: %v", dials.Load(), err)
		}
	})
}

// The node cannot tell whether silent or rejecting peers are down, so it must both keep librdkafka's
// connection and give it a reason to try them.
func TestLibrdkafkaGetsStandIns(t *testing.T) {
	silence := func(c *testcluster.Virtual) { c.Isolate(1) }
	reject := func(c *testcluster.Virtual) { c.Stop(2); c.Stop(3) }
	known, unknown := []kmsg.MetadataRequestTopic{{Topic: new("t")}}, []kmsg.MetadataRequestTopic{{Topic: new("u")}}
	for name, test := range map[string]struct {
		software string
		fault    func(*testcluster.Virtual)
		topics   []kmsg.MetadataRequestTopic
		want     referral
	}{
		"silent peers":    {"librdkafka", silence, known, referral{leader: true, coordinator: true}},
		"rejecting peers": {"confluent-kafka-python", reject, known, referral{leader: true, coordinator: true}},
		"only brokers":    {"librdkafka", silence, known[:0], referral{coordinator: true}},
		"all topics":      {"librdkafka", silence, nil, referral{closed: true}},
		"unknown topic":   {"librdkafka", silence, unknown, referral{closed: true}},
		"Java, silent":    {"apache-kafka-java", silence, known, referral{closed: true}},
		"Java, rejecting": {"apache-kafka-java", reject, known, referral{closed: true}},
		"other software":  {"kgo", reject, known, referral{}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testcluster.NewVirtual(t, 3)
				admin, err := client.New(c.ClientConfig())
				if err != nil {
					t.Fatal(err)
				}
				err = errors.Join(admin.CreateTopics(t.Context(), client.Topic{Name: "t", Partitions: 1}), sleep.For(t.Context(), time.Second))
				admin.Close()
				test.fault(c)
				if err := errors.Join(err, sleep.For(t.Context(), 10*time.Second)); err != nil {
					t.Fatal(err)
				}
				if got := keepAsking(t, c, test.software, test.topics); got != test.want {
					t.Errorf("got %+v, want %+v", got, test.want)
				}
			})
		})
	}
}

// A referral says whether node 1 has closed the connection, or in which roles it has named a peer.
type referral struct{ closed, leader, coordinator bool }

func keepAsking(t *testing.T, c *testcluster.Virtual, software string, topics []kmsg.MetadataRequestTopic) (got referral) {
	t.Helper()
	asker, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka(1)), kgo.DisableClientMetrics(), kgo.Dialer(c.ClientConfig().Dial), kgo.SoftwareNameAndVersion(software, "1"))
	if err != nil {
		t.Fatal(err)
	}
	defer asker.Close()
	node, request := asker.SeedBrokers()[0], &kmsg.MetadataRequest{Topics: topics}
	_, err = request.RequestWith(t.Context(), node)
	if err := errors.Join(err, sleep.For(t.Context(), 2*time.Second)); err != nil {
		t.Fatal(err)
	}
	metadata, err := request.RequestWith(t.Context(), node)
	if err != nil {
		return referral{closed: true}
	}
	for _, topic := range metadata.Topics {
		for _, p := range topic.Partitions {
			got.leader = p.Leader > 1 && p.ErrorCode == kerr.LeaderNotAvailable.Code
		}
	}
	found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"g"}}).RequestWith(t.Context(), node)
	if err != nil {
		t.Fatal(err)
	}
	got.coordinator = found.Coordinators[0].NodeID > 1
	return got
}
