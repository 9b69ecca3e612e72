package kafka_test

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestNoListOfTopicsBeforeCatchingUp: a node that has missed a topic is back before the others.
func TestNoListOfTopicsBeforeCatchingUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.NewVirtual(t, 3)
		dial := func(node int) net.Conn {
			conn, err := c.Pipes.Host("client").Dial(t.Context(), c.Kafka(node))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = conn.Close() })
			return conn
		}
		c.Stop(1)
		roundTrip(t, dial(2), &kmsg.CreateTopicsRequest{
			Version: 7, TimeoutMillis: 60_000,
			Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "missed", NumPartitions: 1, ReplicationFactor: -1}},
		})
		c.StopAll()
		c.Start(1)

		lists := map[string]kmsg.Request{
			"Metadata":                &kmsg.MetadataRequest{Version: 12},
			"Metadata of version 0":   &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}},
			"DescribeTopicPartitions": &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 100},
			"ListConfigResources":     &kmsg.ListConfigResourcesRequest{Version: 1},
			"DescribeLogDirs":         &kmsg.DescribeLogDirsRequest{Version: 4},
		}
		paths := []string{"/v1/topics", "/v1/topics?view=summary", "/v1/topics?name=missed", "/v1/queues", "/v1/story?id=a"}
		for name, request := range lists {
			conn := dial(1)
			if err := write(conn, request); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(conn, make([]byte, 1)); err == nil {
				t.Errorf("%s got a response", name)
			}
		}
		for _, path := range paths {
			if status, body := c.GetFrom(1, path); status != http.StatusServiceUnavailable {
				t.Errorf("%s: %d %s", path, status, body)
			}
		}
		onlyBrokers := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{}}
		if len(roundTrip(t, dial(1), onlyBrokers).(*kmsg.MetadataResponse).Brokers) == 0 {
			t.Error("the node names no broker")
		}

		c.Start(2)
		c.Start(3)
		c.AwaitReady()
		for name, request := range lists {
			if response := roundTrip(t, dial(1), request).AppendTo(nil); !strings.Contains(string(response), "missed") {
				t.Errorf("%s lacks the topic", name)
			}
		}
		for _, path := range paths {
			if status, body := c.GetFrom(1, path); status != http.StatusOK {
				t.Errorf("%s: %d %s", path, status, body)
			}
		}
	})
}
