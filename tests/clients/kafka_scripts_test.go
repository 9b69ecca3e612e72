package clients

import (
	"slices"
	"strings"
	"testing"
)

// TestKafkaScripts: what stela prints as one of Kafka's scripts is what Kafka's own tool prints about the same cluster.
func TestKafkaScripts(t *testing.T) {
	ownCluster(t)
	libraries := kafkaTools(t)
	topic, group := unique("scripts"), unique("readers")
	ours := func(stdin, script, options string) string {
		t.Helper()
		args := append([]string{script + ".sh", "--bootstrap-server", brokers}, strings.Fields(options)...)
		return command(t, nil, stdin, binary, args...)
	}
	ours("", "kafka-topics", "--create --partitions 3 --config retention.ms=86400000 --topic "+topic)
	ours("k\t1\nk\t2\nk\t3\n", "kafka-console-producer", "--reader-property parse.key=true --topic "+topic)
	ours("", "kafka-console-consumer", "--from-beginning --max-messages 2 --topic "+topic+" --group "+group)
	for _, test := range []struct{ script, class, options string }{
		{"kafka-topics", "org.apache.kafka.tools.TopicCommand", "--describe --topic " + topic},
		{"kafka-get-offsets", "org.apache.kafka.tools.GetOffsetShell", "--topic " + topic},
		{"kafka-features", "org.apache.kafka.tools.FeatureCommand", "describe"},
		{"kafka-leader-election", "org.apache.kafka.tools.LeaderElectionCommand", "--election-type unclean --partition 0 --topic " + topic},
		{"kafka-configs", "org.apache.kafka.tools.ConfigCommand", "--describe --all --topic " + topic},
		{"kafka-consumer-groups", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "--describe --verbose --group " + group},
		{"kafka-consumer-groups", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "--reset-offsets --all-topics --shift-by -1 --dry-run --group " + group},
		{
			"kafka-console-consumer", "org.apache.kafka.tools.consumer.ConsoleConsumer",
			"--from-beginning --max-messages 3 --formatter-property print.key=true --formatter-property print.offset=true --formatter-property print.timestamp=true --topic " + topic,
		},
	} {
		args := append([]string{"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", libraries, test.class, "--bootstrap-server", brokers}, strings.Fields(test.options)...)
		theirs := sortedLines(command(t, nil, "", "java", args...))
		if got := sortedLines(ours("", test.script, test.options)); !slices.Equal(got, theirs) {
			t.Errorf("%s.sh %s printed\n%s\nand Kafka's tool\n%s", test.script, test.options, strings.Join(got, "\n"), strings.Join(theirs, "\n"))
		}
	}
}

// sortedLines returns lines without the spaces at their end. Kafka's tools print them in any order.
func sortedLines(text string) []string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	slices.Sort(lines)
	return lines
}
