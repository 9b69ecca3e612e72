package clients

import (
	"flag"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testport"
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
type comparison struct {
	kafka, stela string // their addresses
	kafkaLogins  string // Kafka's address for SCRAM, if it has one
}

// startComparison starts both servers with the same broker configs, each of the form name=value. They end with the test.
func startComparison(t *testing.T, brokerConfigs ...string) *comparison {
	t.Helper()
	return startComparisonWith(t, false, brokerConfigs)
}

// startComparisonWith is startComparison for servers that may also accept logins with SCRAM-SHA-256. Every user has full access.
func startComparisonWith(t *testing.T, logins bool, brokerConfigs []string) *comparison {
	t.Helper()
	longTest(t)
	t.Logf("to repeat these histories: make clients SEED=%d", *historySeed)
	c, listeners := &comparison{}, ""
	flags, settings := slices.Concat(patient, []string{"--retention-check", "500ms"}), slices.Concat(impatientKafka, brokerConfigs)
	for _, config := range brokerConfigs {
		flags = append(flags, "--broker-config", config)
	}
	if logins {
		c.kafkaLogins = testport.Loopback(testport.Reserve(t, 1))
		listeners = ",SASL_PLAINTEXT://" + c.kafkaLogins
		settings = append(settings, "sasl.enabled.mechanisms=SCRAM-SHA-256",
			"listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
		flags = append(flags, "--auth", "optional", "--broker-config", "allow.everyone.if.no.acl.found=true")
	}
	c.kafka = startKafkaCluster(t, 1, "384m", listeners, settings)[0].address
	node := testcluster.New(t, 1, flags...)
	node.StartAll()
	c.stela = node.Kafka(1)
	return c
}

// A contender is the server that one run of a history talks to. Its name is "Kafka" or "Stela".
type contender struct {
	*site
	address string
	logins  string     // the address for clients that log in
	random  *rand.Rand // It returns the same numbers in both runs, provided that they draw equally often.
}

// runOnBoth runs a history on both servers at the same time, as two subtests, and returns what its clients saw.
// The test ends if either run fails.
func runOnBoth[T any](t *testing.T, c *comparison, history func(*testing.T, *contender) T) (onKafka, onStela T) {
	t.Helper()
	runOn := func(name, address, logins string, seen *T) {
		t.Run(name, func(t *testing.T) {
			*seen = history(t, &contender{newSite(t, name, kgo.SeedBrokers(address)), address, logins, rand.New(rand.NewPCG(*historySeed, 0))})
		})
	}
	var runs sync.WaitGroup
	runs.Go(func() { runOn("Kafka", c.kafka, c.kafkaLogins, &onKafka) })
	runs.Go(func() { runOn("Stela", c.stela, c.stela, &onStela) })
	if runs.Wait(); t.Failed() {
		t.FailNow()
	}
	return onKafka, onStela
}
