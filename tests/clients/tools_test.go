package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// kafkaTools returns the class path of Kafka's broker and command line tools.
func kafkaTools(t *testing.T) string {
	t.Helper()
	return javaLibraries(t, "kafka-"+newestKafka)
}

// runTool runs one of Kafka's tools, which its scripts name by their classes, and returns what it prints.
func runTool(t *testing.T, libraries, class, brokers string, args ...string) string {
	t.Helper()
	return command(t, nil, "", "java", toolArguments(libraries, class, brokers, args)...)
}

// toolArguments returns the arguments with which java runs one of Kafka's tools.
func toolArguments(libraries, class, brokers string, args []string) []string {
	return append([]string{"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", libraries, class, "--bootstrap-server", brokers}, args...)
}

// TestAdminTools runs the tools that describe and move replicas. All partitions are on all nodes, so they have little to move.
func TestAdminTools(t *testing.T) {
	covers(t, "Kafka's scripts", "topics, log-dirs, leader-election, metadata-quorum, reassign-partitions, features")
	libraries := kafkaTools(t)
	topic := unique("tools")
	expect := func(class string, args []string, wanted ...string) {
		t.Helper()
		out := runTool(t, libraries, "org.apache.kafka.tools."+class, brokers, args...)
		for _, text := range wanted {
			if !strings.Contains(out, text) {
				t.Errorf("%s %v: %q is missing in %s", class, args, text, out)
			}
		}
	}
	const topics, logDirs, election, quorum, reassign = "TopicCommand", "LogDirsCommand", "LeaderElectionCommand", "MetadataQuorumCommand", "reassign.ReassignPartitionsCommand"
	expect(topics, []string{"--create", "--topic", topic, "--partitions", "2"}, "Created topic "+topic)
	expect(topics, []string{"--describe", "--topic", topic}, "PartitionCount: 2\tReplicationFactor: 3", "Partition: 1\t")
	client := franz(t, kgo.SeedBrokers(strings.Split(brokers, ",")...), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: make([]byte, 10_000)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	expect(logDirs, []string{"--describe", "--topic-list", topic}, `"broker":3`, `"partition":"`+topic+`-1","size":`, `"size":100`)
	expect(election, []string{"--election-type", "preferred", "--topic", topic, "--partition", "0"}, topic+"-0")
	expect(quorum, []string{"describe", "--status"}, "MaxFollowerLag: ", `{"id": 3, `)
	expect(quorum, []string{"describe", "--replication"}, "Leader", "Follower")

	// What the tool prints as the current assignment can be carried out later.
	dir := t.TempDir()
	moved, plan := filepath.Join(dir, "topics.json"), filepath.Join(dir, "plan.json")
	if err := os.WriteFile(moved, fmt.Appendf(nil, `{"version": 1, "topics": [{"topic": %q}]}`, topic), 0o600); err != nil {
		t.Fatal(err)
	}
	generated := runTool(t, libraries, "org.apache.kafka.tools."+reassign, brokers, "--generate", "--topics-to-move-json-file", moved, "--broker-list", "1,2,3")
	_, current, _ := strings.Cut(generated, "Current partition replica assignment\n")
	current, _, _ = strings.Cut(current, "\n")
	if err := os.WriteFile(plan, []byte(current), 0o600); err != nil {
		t.Fatal(err)
	}
	expect(reassign, []string{"--execute", "--reassignment-json-file", plan}, "Successfully started partition reassignments for "+topic+"-0,"+topic+"-1")
	expect(reassign, []string{"--verify", "--reassignment-json-file", plan}, "Reassignment of partition "+topic+"-0 is completed.")
	expect("FeatureCommand", []string{"describe"}, "Feature: transaction.version")
	expect(reassign, []string{"--list"}, "No partition reassignments found.")
}

// useKafkaTools manages a user and its ACLs with what kafka-configs.sh and kafka-acls.sh run.
func useKafkaTools(t *testing.T, c *securedCluster) {
	libraries := kafkaTools(t)
	settings := filepath.Join(t.TempDir(), "admin.properties")
	text := fmt.Sprintf("security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location=%s\nssl.keystore.type=PEM\nssl.keystore.location=%s\n", c.file("ca.pem"), c.file("client-admin.pem"))
	if err := os.WriteFile(settings, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(class string, args ...string) string {
		t.Helper()
		return runTool(t, libraries, class, bootstrap(c.Cluster), append([]string{"--command-config", settings}, args...)...)
	}
	const acls, configs = "org.apache.kafka.tools.AclCommand", "org.apache.kafka.tools.ConfigCommand"
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	expect := func(when string, want error) {
		t.Helper()
		// The other nodes learn of a change a moment later.
		eventually(ctx, t, when, func() (bool, error) {
			bob := c.franz(t, kgo.DialTLSConfig(c.tls(t, "")), kgo.SASL(scram.Auth{User: "bob", Pass: "bob's secret"}.AsSha256Mechanism()))
			defer bob.Close()
			err := bob.Ping(ctx)
			if err == nil {
				err = bob.ProduceSync(ctx, &kgo.Record{Topic: forbidden}).FirstErr()
			}
			if !errors.Is(err, want) {
				return false, fmt.Errorf("got %w", err)
			}
			return true, nil
		})
	}

	run(configs, "--alter", "--entity-type", "users", "--entity-name", "bob", "--add-config", "SCRAM-SHA-256=[iterations=4096,password=bob's secret]")
	expect("bob may not write", kerr.TopicAuthorizationFailed)
	if described := run(configs, "--describe", "--entity-type", "users", "--entity-name", "bob"); !strings.Contains(described, "SCRAM-SHA-256=iterations=4096") {
		t.Errorf("kafka-configs.sh --describe: %s", described)
	}
	run(acls, "--add", "--allow-principal", "User:bob", "--producer", "--topic", forbidden)
	expect("bob may write", nil)
	if listed := run(acls, "--list", "--principal", "User:bob"); !strings.Contains(listed, "operation=WRITE, permissionType=ALLOW") {
		t.Errorf("kafka-acls.sh --list: %s", listed)
	}
	run(acls, "--remove", "--force", "--allow-principal", "User:bob", "--producer", "--topic", forbidden)
	expect("bob may not write any more", kerr.TopicAuthorizationFailed)
	run(configs, "--alter", "--entity-type", "users", "--entity-name", "bob", "--delete-config", "SCRAM-SHA-256")
	expect("bob is gone", kerr.SaslAuthenticationFailed)
}
