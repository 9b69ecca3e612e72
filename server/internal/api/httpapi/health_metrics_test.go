package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestMetricsShowLostNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.NewVirtual(t, 3)
		log, err := client.New(c.ClientConfig())
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		if err := log.CreateTopics(t.Context(), client.Topic{Name: "t", Partitions: 1}); err != nil {
			t.Fatal(err)
		}
		// expect takes the beginnings of lines, and how often all nodes together must report them.
		expect := func(lines map[string]int) {
			t.Helper()
			c.Eventually("the metrics", func(context.Context) error {
				var all strings.Builder
				for node := 1; node <= 3; node++ {
					_, page := c.GetFrom(node, "/metrics")
					all.WriteString(page)
				}
				for line, want := range lines {
					if got := strings.Count(all.String(), "\n"+line); got != want {
						return fmt.Errorf("got %s %d times, want %d", line, got, want)
					}
				}
				return nil
			})
		}
		expect(map[string]int{"kafka_brokers 3": 1, "stela_health_status 0": 3, `stela_health_problem{problem="unreachable"} 0`: 3})
		c.Stop(1)
		expect(map[string]int{"kafka_brokers 2": 1, "kafka_broker_info": 2, "stela_health_status 1": 2, `stela_health_problem{problem="unreachable"} 1`: 2})
		c.Stop(2)
		expect(map[string]int{
			"kafka_brokers 1": 1, "stela_health_status 2": 1, `stela_health_problem{problem="no-majority"} 1`: 1,
			`kafka_topic_partition_leader{partition="0",topic="t"} -1`: 1, `kafka_topic_partition_under_replicated_partition{partition="0",topic="t"} 1`: 1,
		})
	})
}
