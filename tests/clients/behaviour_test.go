package clients

import (
	"flag"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
	"github.com/twmb/franz-go/pkg/kgo"
)

var historySeed = flag.Uint64("seed", 1, "the seed of the histories that the TestBehaviour tests give to Kafka and to Stela")

// impatientKafka makes Kafka clean its logs and form groups at once, in a small heap.
var impatientKafka = []string{
	"log.retention.check.interval.ms=500", "log.initial.task.delay.ms=0", "log.cleaner.backoff.ms=500", "log.cleaner.dedupe.buffer.size=4194304",
	"group.initial.rebalance.delay.ms=0", "group.share.assignment.interval.ms=0", "group.share.min.record.lock.duration.ms=1000",
	"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
}

// A comparison is one broker of Kafka and one node of Stela, which get the same histories.
type comparison struct{ kafka, stela string } // their addresses

// startComparison starts both servers with the same broker configs, each of the form name=value. They end with the test.
func startComparison(t *testing.T, brokerConfigs ...string) *comparison {
	t.Helper()
	longTest(t)
	t.Logf("to repeat these histories: make clients SEED=%d", *historySeed)
	flags := slices.Concat(patient, []string{"--retention-check", "500ms"})
	for _, config := range brokerConfigs {
		flags = append(flags, "--broker-config", config)
	}
	kafka := startKafkaCluster(t, 1, "384m", "", slices.Concat(impatientKafka, brokerConfigs))[0]
	node := testcluster.New(t, 1, flags...)
	node.StartAll()
	return &comparison{kafka: kafka.address, stela: node.Kafka(1)}
}

// A contender is the server that one run of a history talks to. Its name is "Kafka" or "Stela".
type contender struct {
	*site
	address string
	random  *rand.Rand // It returns the same numbers in both runs, provided that they draw equally often.
}

// runOnBoth runs a history on both servers at the same time, as two subtests, and returns what its clients saw.
// The test ends if either run fails.
func runOnBoth[T any](t *testing.T, c *comparison, history func(*testing.T, *contender) T) (onKafka, onStela T) {
	t.Helper()
	runOn := func(name, address string, seen *T) {
		t.Run(name, func(t *testing.T) {
			*seen = history(t, &contender{newSite(t, name, kgo.SeedBrokers(address)), address, rand.New(rand.NewPCG(*historySeed, 0))})
		})
	}
	var runs sync.WaitGroup
	runs.Go(func() { runOn("Kafka", c.kafka, &onKafka) })
	runs.Go(func() { runOn("Stela", c.stela, &onStela) })
	if runs.Wait(); t.Failed() {
		t.FailNow()
	}
	return onKafka, onStela
}
