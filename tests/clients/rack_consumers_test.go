package clients

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

// rackConsumerVariable makes the test program run a Go client's consumer, so that a test can pause it like the others.
const rackConsumerVariable = "RACK_CONSUMER"

// rackConsumers returns a command line for each client that supports a rack, which kafka-go and
// kafka-python 2 do not. Each uses its client's defaults, except that it starts or resets at the first
// record. It reads TOPIC from BROKERS as a consumer in RACK, and prints "record OFFSET VALUE".
func rackConsumers(t *testing.T) map[string][]string {
	t.Helper()
	lines := map[string][]string{
		"aiokafka":                     {filepath.Join(installed(t, "aiokafka"), "bin", "python3"), "aiokafka/rack.py"},
		"confluent-kafka (librdkafka)": {librdkafka(t), "librdkafka/rack.py"},
		"kafka-python 3.0.13":          {kafkaPython(t, "3.0.13"), "kafka-python/rack.py"},
		"kafkajs":                      {"node", filepath.Join(kafkajs(t), "rack.mjs")},
		// Without -E, kcat exits once it has lost a connection to each broker.
		"kcat": {"sh", "-c", `exec "$0" -CuqE -b $BROKERS -t $TOPIC -X client.rack=$RACK -X auto.offset.reset=earliest -f 'record %o %s\n'`, kcat(t)},
	}
	for _, version := range []string{"3.8.1", newestKafka} {
		lines["Java client "+version] = []string{"java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", javaClient(t, version, "Rack"), "Rack"}
	}
	for name := range goRackConsumers {
		lines[name] = []string{"env", rackConsumerVariable + "=" + name, os.Args[0]}
	}
	return lines
}

var goRackConsumers = map[string]func() error{"franz-go": consumeInRackWithFranz, "sarama": consumeInRackWithSarama}

func consumeInRackWithFranz() error {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Getenv("BROKERS"), ",")...), kgo.Rack(os.Getenv("RACK")), kgo.ConsumeTopics(os.Getenv("TOPIC")))
	for err == nil {
		fetches := client.PollFetches(context.Background())
		fetches.EachRecord(func(r *kgo.Record) { fmt.Printf("record %d %s\n", r.Offset, r.Value) })
		err = fetches.Err()
	}
	return err
}

func consumeInRackWithSarama() error {
	config := sarama.NewConfig()
	config.RackID = os.Getenv("RACK")
	consumer, err := sarama.NewConsumer(strings.Split(os.Getenv("BROKERS"), ","), config)
	if err != nil {
		return err
	}
	for { // sarama closes the channel at a deleted offset, and leaves the reset to the application.
		partition, err := consumer.ConsumePartition(os.Getenv("TOPIC"), 0, sarama.OffsetOldest)
		if err != nil {
			return err
		}
		for message := range partition.Messages() {
			fmt.Printf("record %d %s\n", message.Offset, message.Value)
		}
	}
}
