package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// TestKafkaTools runs what the scripts of Kafka's newest release run, and looks for what they print with Kafka.
func TestKafkaTools(t *testing.T) {
	longTest(t)
	covers(t, "Kafka's scripts "+newestKafka, "topics, configs, console-producer, console-consumer, consumer-groups with reset, delete-records, get-offsets, log-dirs, performance tests, transactions")
	libraries := kafkaTools(t)
	topic := unique("tools")
	before := filepath.Join(t.TempDir(), "delete.json")
	if err := os.WriteFile(before, fmt.Appendf(nil, `{"version": 1, "partitions": [{"topic": %q, "partition": 0, "offset": 2}]}`, topic), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, run := range []struct {
		name, class string
		args        []string
		stdin, want string // want is a regular expression
	}{
		{"topics", "TopicCommand", []string{"--create", "--topic", topic, "--partitions", "1", "--replication-factor", "3"}, "", `Created topic ` + topic},
		{"topics", "TopicCommand", []string{"--describe", "--topic", topic}, "", `PartitionCount: 1\s+ReplicationFactor: 3`},
		{"configs", "ConfigCommand", []string{"--alter", "--entity-type", "topics", "--entity-name", topic, "--add-config", "retention.ms=3600000"}, "", `Completed updating config`},
		{"configs", "ConfigCommand", []string{"--describe", "--entity-type", "topics", "--entity-name", topic}, "", `retention.ms=3600000`},
		{"console-producer", "ConsoleProducer", []string{"--topic", topic, "--reader-property", "parse.key=true", "--reader-property", "key.separator=:"}, "a:1\nb:2\nc:3\n", ``},
		{"console-consumer", "consumer.ConsoleConsumer", []string{"--topic", topic, "--from-beginning", "--max-messages", "3", "--group", topic}, "", `^1\n2\n3\n`},
		{"consumer-groups", "consumer.group.ConsumerGroupCommand", []string{"--describe", "--group", topic}, "", topic + `\s+0\s+3\s+3\s+0\s`},
		{"consumer-groups", "consumer.group.ConsumerGroupCommand", []string{"--reset-offsets", "--to-offset", "1", "--topic", topic, "--group", topic, "--execute"}, "", topic + `\s+0\s+1`},
		{"consumer-groups", "consumer.group.ConsumerGroupCommand", []string{"--list", "--state"}, "", topic + `\s+Empty`},
		{"consumer-groups", "consumer.group.ConsumerGroupCommand", []string{"--delete", "--group", topic}, "", `was successful`},
		{"delete-records", "DeleteRecordsCommand", []string{"--offset-json-file", before}, "", `partition: ` + topic + `-0\s+low_watermark: 2`},
		{"get-offsets", "GetOffsetShell", []string{"--topic", topic, "--time", "earliest"}, "", topic + `:0:2`},
		{"get-offsets", "GetOffsetShell", []string{"--topic", topic}, "", topic + `:0:3`},
		{"log-dirs", "LogDirsCommand", []string{"--describe", "--topic-list", topic}, "", `"partition":"` + topic + `-0","size":[1-9]`},
		{"producer-perf-test", "ProducerPerformance", []string{"--topic", topic, "--num-records", "5000", "--record-size", "100", "--throughput", "-1", "--transactional-id", topic, "--transaction-duration-ms", "50"}, "", `5000 records sent`},
		{"consumer-perf-test", "ConsumerPerformance", []string{"--topic", topic, "--num-records", "5000", "--timeout", "30000"}, "", `, 500\d, `},
		{"transactions", "TransactionsCommand", []string{"list"}, "", topic + `\s+\d+\s+\d+\s+CompleteCommit`},
		{"transactions", "TransactionsCommand", []string{"describe", "--transactional-id", topic}, "", topic + `\s+\d+\s+\d+\s+CompleteCommit\s+60000`},
		{"transactions", "TransactionsCommand", []string{"describe-producers", "--topic", topic, "--partition", "0"}, "", `\n\d+\s+\d+\s+-?\d+\s+-?\d+\s+\d+\s+None`},
		{"transactions", "TransactionsCommand", []string{"find-hanging", "--broker-id", "1"}, "", `^Topic\s+Partition\s+ProducerId.*\n$`},
		{"transactions", "TransactionsCommand", []string{"forceTerminateTransaction", "--transactionalId", topic}, "", `^$`},
		{"transactions", "TransactionsCommand", []string{"list"}, "", topic + `\s+\d+\s+\d+\s+Empty`},
	} {
		args := append([]string{"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", libraries, "org.apache.kafka.tools." + run.class, "--bootstrap-server", brokers}, run.args...)
		out := command(t, nil, run.stdin, "java", args...)
		if !regexp.MustCompile(run.want).MatchString(out) {
			t.Errorf("kafka-%s.sh %q printed %q, which does not match %s", run.name, run.args, out, run.want)
		}
	}
}

// TestJavaTransactions runs java/Transactions.java.
func TestJavaTransactions(t *testing.T) {
	longTest(t)
	covers(t, "Java client "+newestKafka, "idempotent and transactional producers, read_committed, group.protocol=consumer, aborting hanging transactions")
	classes := javaClient(t, newestKafka, "Transactions")
	t.Log(command(t, []string{"BROKERS=" + brokers, "TOPIC=" + unique("java-transactions")}, "", "java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classes, "Transactions"))
}
